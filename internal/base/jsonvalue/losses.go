package jsonvalue

import (
	"bytes"
	"encoding/json"
	"reflect"
	"regexp"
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

// isBinary tells binary data from text in another encoding, for which programs rely on JSON's
// replacement.
func isBinary(s string) bool {
	if utf8.ValidString(s) || !hasControl(s, lineControls) {
		return false
	}
	return hasControl(s, logControls) || isTuple(s) || isTupleAmongNames(s)
}

func hasControl(s, except string) bool {
	return strings.ContainsFunc(s, func(r rune) bool { return r < ' ' && !strings.ContainsRune(except, r) })
}

// elementSize returns the length of the element of package tuple that s begins with, or 0. It knows
// only those whose tags also occur in logs.
func elementSize(s string) int {
	switch {
	case len(s) >= 8 && (s[0] == '\x1b' || s[0] == '\r'): // an integer of seven bytes
		return 8
	case len(s) >= 9 && s[0] == '\f' && s[1] >= 0x7f: // a negative integer of eight bytes
		return 9
	case len(s) >= 13 && s[0] == '0' && s[9] <= 1e9>>24: // a time, which ends with its nanoseconds
		return 13
	}
	return 0
}

func isTuple(s string) bool {
	for n := elementSize(s); n > 0; n = elementSize(s) {
		s = s[n:]
	}
	return s == ""
}

// separators divide the parts of a key.
const separators = "/:-_|#.="

// likelyText matches what begins with a terminal's command, has one within the length of an
// integer, or begins with a digit that could only be the tag of a time billions of years ago.
var likelyText = regexp.MustCompile(`(?s)^(([\r\x1b].{0,4})?\x1b\[[0-9;?]*[A-Za-z]|0[\x00-\x7e])`)

// isTupleAmongNames reports whether s is a key such as "orders/" + element + "/items": all that is
// not an element is printable. To tell it from a log, a separator must begin any name after an
// element, and end any name with a space before one. After a slash, an integer counts even if it
// looks like text, because a refusal loses nothing.
func isTupleAmongNames(s string) bool {
	var afterElement, afterSlash, inSentence bool
	for s != "" {
		counts := (afterSlash && s[0] != '0') || !likelyText.MatchString(s)
		if n := elementSize(s); n > 0 && !inSentence && counts {
			s = s[n:]
			afterElement = true
			continue
		}
		r, n := utf8.DecodeRuneInString(s)
		separates := strings.ContainsRune(separators, r)
		if r < ' ' || r == utf8.RuneError || (afterElement && !separates) {
			return false
		}
		s = s[n:]
		afterElement = false
		afterSlash = r == '/'
		inSentence = r == ' ' || (inSentence && !separates)
	}
	return true
}

// isEncodedIn is false for a string that a marshaler has left out, or has encoded in its own way.
func isEncodedIn(raw []byte, s string) bool { return bytes.Contains(raw, []byte(escaped(s))) }

func escaped(s string) string {
	quoted, _ := json.Marshal(s) // cannot fail for a string
	return string(quoted[1 : len(quoted)-1])
}

// losesText reports whether an interface holds an error whose text is not in raw, and does not
// follow from what is there.
func losesText(raw []byte, part reflect.Value) bool {
	if !part.CanInterface() {
		return false
	}
	failure, ok := part.Interface().(error)
	if !ok || marshalerOf(reflect.TypeOf(failure)) != noMarshaler || hasMarshalerTo(reflect.TypeOf(failure)) {
		return false
	}
	own, err := json.Marshal(failure)
	if err != nil || string(own) == "null" || !bytes.Contains(raw, own) { // another marshaler has taken care of it
		return false
	}
	text := textOf(failure)
	if isInValue(own, escaped(text), `":`) || endsAString(raw, text) {
		return false
	}
	if _, ofSystem := failure.(syscall.Errno); ofSystem || string(own) == "{}" { // an Errno means something else on another system
		return true
	}
	defer func() { _ = recover() }() // decoding may panic at an embedded pointer, and then no loss is certain
	back := reflect.New(reflect.TypeOf(failure))
	if json.Unmarshal(own, back.Interface()) != nil {
		fields := reflect.Indirect(back.Elem())
		if fields.Kind() != reflect.Struct || !copyEncodedFields(fields, reflect.Indirect(part.Elem())) {
			return false
		}
	}
	return textOf(back.Elem().Interface().(error)) != text
}

// copyEncodedFields completes a struct that JSON could only partly decode, because a reader may use
// another type for it. It returns false if the struct embeds an unexported pointer, which cannot be
// set.
func copyEncodedFields(to, from reflect.Value) bool {
	for i := range to.NumField() {
		switch field := to.Type().Field(i); {
		case field.Tag.Get("json") == "-":
		case field.IsExported():
			to.Field(i).Set(from.Field(i))
		case field.Anonymous && field.Type.Kind() == reflect.Struct:
			if !copyEncodedFields(to.Field(i), from.Field(i)) {
				return false
			}
		case field.Anonymous && field.Type.Kind() == reflect.Pointer:
			return false
		}
	}
	return true
}

// isInValue reports whether s occurs in raw without endOfName after it, which would make it the
// name of a field.
func isInValue(raw []byte, s, endOfName string) bool {
	return bytes.Count(raw, []byte(s)) > bytes.Count(raw, []byte(s+endOfName))
}

// endsAString reports whether text is a string in raw, or its last words, as in the message of an
// error that wraps another. The name of a field does not count.
func endsAString(raw []byte, text string) bool {
	end := escaped(text) + `"`
	return isInValue(raw, `"`+end, ":") || isInValue(raw, " "+end, ":")
}

// textOf returns "" if Error panics, because it may need a field that a decoded copy lacks.
func textOf(err error) string {
	defer func() { _ = recover() }()
	return err.Error()
}
