package input

import "regexp"

// password matches the user and the password before a host.
var password = regexp.MustCompile(`([^\s"'/@:,=]+):(?:[^\s"/@]|/[^\s"/@])[^\s"]*@`)

// HidePasswords replaces the passwords in the addresses that a message quotes.
func HidePasswords(message string) string { return password.ReplaceAllString(message, "$1:[hidden]@") }
