package main

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// prefixHelp ends the help of the commands that call wholePrefix.
const prefixHelp = `

A prefix that ends in a letter or a digit needs a * after it, because tenants/4 also covers tenants/42/.
A * at the end is never a part of the prefix, so 'jobs/*' means jobs/.`

// wholePrefix returns the prefix that a word stands for. It refuses a word such as tenants/4, which
// would also select tenant 42. what names the argument.
func wholePrefix(what, word string) (string, error) {
	prefix, starred := strings.CutSuffix(word, "*")
	last, _ := utf8.DecodeLastRuneInString(prefix)
	if !starred && unicode.In(last, unicode.Letter, unicode.Mark, unicode.Digit) {
		return "", badUsage("%s %q would also cover keys such as %q: end the prefix with its separator, as in %s, or write %s for all keys that begin like that",
			what, prefix, prefix+"0", shellWord(prefix+"/"), shellWord(prefix+"*"))
	}
	return prefix, nil
}

// listedPrefix returns the optional prefix of a command that only shows keys, and so needs no *.
func listedPrefix(args []string) string { return strings.TrimSuffix(append(args, "")[0], "*") }

// prefixToDelete is like wholePrefix, but also refuses an empty prefix, which may be an unset variable.
func prefixToDelete(word string) (string, error) {
	prefix, err := wholePrefix("the prefix", word)
	if err == nil && prefix == "" {
		err = badUsage("an empty prefix would delete every key: delete them by their prefixes")
	}
	return prefix, err
}
