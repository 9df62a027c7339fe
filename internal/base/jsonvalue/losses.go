package jsonvalue

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"syscall"
	"unicode/utf8"
)

// This file decides which strings and errors JSON certainly stores wrong.

const (
	// lineControls never make a string binary.
	lineControls = "\t\n\r"
	// logControls occur in logs, but some are also tags of package tuple.
	logControls = lineControls + "\a\b\v\f\x1b"
)

// isBinary tells binary data from text in another encoding, for which programs rely on JSON's replacement.
func isBinary(s string) bool {
	if utf8.ValidString(s) || !hasControl(s, lineControls) {
		return false
	}
	return hasControl(s, logControls) || isTuple(s) || isTuple(withoutPrefix(s))
}

func hasControl(s, except string) bool {
	return strings.ContainsFunc(s, func(r rune) bool { return r < ' ' && !strings.ContainsRune(except, r) })
}

// isTuple reports whether s consists of those elements of package tuple whose tags also occur in logs.
func isTuple(s string) bool {
	for s != "" {
		switch tag := s[0]; {
		case (tag == '\x1b' || tag == '\r') && len(s) >= 8: // an integer of seven bytes
			s = s[8:]
		case tag == '\f' && len(s) >= 9 && s[1] >= 0x7f: // a negative integer of eight bytes
			s = s[9:]
		case tag == '0' && len(s) >= 13 && s[9] <= 1e9>>24: // a time, which ends with its nanoseconds
			s = s[13:]
		default:
			return false
		}
	}
	return true
}

// withoutPrefix removes a printable prefix such as "orders/" from a key, unless a terminal's control sequence follows it.
// s must have a control character.
func withoutPrefix(s string) string {
	printable := s[:strings.IndexFunc(s, func(r rune) bool { return r < ' ' || r == '\x7f' || r == utf8.RuneError })]
	prefix := strings.TrimSuffix(printable, "0") // the tag of a time
	rest := s[len(prefix):]
	if strings.TrimRight(prefix, "/:-_|#") == prefix || strings.HasPrefix(rest, "\x1b[") {
		return s
	}
	return rest
}

// isEncodedIn is false for a string that a marshaler has left out, or has encoded in its own way.
func isEncodedIn(raw []byte, s string) bool { return bytes.Contains(raw, []byte(escaped(s))) }

func escaped(s string) string {
	quoted, _ := json.Marshal(s) // cannot fail for a string
	return string(quoted[1 : len(quoted)-1])
}

// losesText reports whether an interface holds an error whose text is not in raw, and does not follow from what is there.
func losesText(raw []byte, part reflect.Value) bool {
	if !part.CanInterface() {
		return false
	}
	failure, ok := part.Interface().(error)
	if !ok {
		return false
	}
	switch failure.(type) {
	case json.Marshaler, encoding.TextMarshaler:
		return false
	}
	own, err := json.Marshal(failure)
	if err != nil || string(own) == "null" || !bytes.Contains(raw, own) { // another marshaler has taken care of it
		return false
	}
	text := textOf(failure)
	if isEncodedIn(own, text) || endsAString(raw, text) {
		return false
	}
	if _, ofSystem := failure.(syscall.Errno); ofSystem || string(own) == "{}" { // an Errno means something else on another system
		return true
	}
	back := reflect.New(reflect.TypeOf(failure))
	return json.Unmarshal(own, back.Interface()) == nil && textOf(back.Elem().Interface().(error)) != text
}

// endsAString reports whether text is a string in raw, or its last words, as in the message of an error that wraps another.
func endsAString(raw []byte, text string) bool {
	end := escaped(text) + `"`
	return bytes.Contains(raw, []byte(`"`+end)) || bytes.Contains(raw, []byte(" "+end))
}

// textOf returns "" if Error panics, because it may need a field that a decoded copy lacks.
func textOf(err error) string {
	defer func() { _ = recover() }()
	return err.Error()
}
