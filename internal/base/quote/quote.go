// Package quote keeps a terminal and a shell from interpreting text that comes from other people.
package quote

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Unprintable reports whether r must not reach a terminal.
func Unprintable(r rune) bool { return r == utf8.RuneError || !strconv.IsPrint(r) }

// Line returns s, quoted as in Go if it contains unprintable characters or could be taken for a
// quoted text.
func Line(s string) string {
	if strings.HasPrefix(s, `"`) || strings.ContainsFunc(s, Unprintable) {
		return strconv.Quote(s)
	}
	return s
}

// IsShort reports whether an error may repeat s, which is some wrong input. That is so for a mistyped
// number, keyword or name of a flag. A longer text may be a key that has got into the wrong place.
func IsShort(s string) bool { return len(s) <= 30 && !strings.Contains(s, "\n") }

// Short returns s in quotes if IsShort, and hides it otherwise.
func Short(s string) string {
	if !IsShort(s) {
		return "[hidden]"
	}
	return strconv.Quote(s)
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./:,@+-]+$`)

// ShellWord quotes s so that a POSIX shell reads it as one word, and expands nothing.
func ShellWord(s string) string {
	switch {
	case plainWord.MatchString(s):
		return s
	case !strings.ContainsFunc(s, Unprintable):
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	// Quotes are written in octal as well, so that even a shell without $'...' runs nothing.
	var out strings.Builder
	for _, b := range []byte(s) {
		if b < ' ' || b > '~' || b == '\'' || b == '\\' {
			fmt.Fprintf(&out, `\%03o`, b)
		} else {
			out.WriteByte(b)
		}
	}
	return "$'" + out.String() + "'"
}

// Flag returns a flag with its value for a suggested command, beginning with a space.
func Flag(name, value string) string {
	if strings.HasPrefix(value, "-") {
		return " --" + name + "=" + ShellWord(value)
	}
	return " --" + name + " " + ShellWord(value)
}
