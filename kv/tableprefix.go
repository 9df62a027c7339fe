package kv

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/replkv/replkv/tuple"
)

// checkPrefixEnd refuses a prefix such as "user" for a call that changes all records of a table,
// because the call would also change those of a table at "user_orders".
func checkPrefixEnd(call, prefix string) error {
	last, _ := utf8.DecodeLastRuneInString(prefix)
	if !unicode.In(last, unicode.Letter, unicode.Mark, unicode.Digit) || endsWithElement(prefix) {
		return nil
	}
	return invalid("%s would also change the keys of any table whose prefix begins with %q; "+
		`move the records to a Prefix that ends with a separator, such as "/"`, call, prefix)
}

// endsWithElement reports whether a prefix ends with an integer or a time from package tuple. Its last
// byte may be a letter by chance, but no other element begins with it.
func endsWithElement(prefix string) bool {
	binary := func(r rune) bool { return r < ' ' || r == utf8.RuneError }
	for i := range len(prefix) {
		// The tag of a time is a digit, so some plain names decode, too.
		if _, err := tuple.Decode(prefix[i:]); err == nil && strings.ContainsFunc(prefix[i:], binary) {
			return true
		}
	}
	return false
}
