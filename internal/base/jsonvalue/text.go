package jsonvalue

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"unicode/utf8"
)

// replacement is what JSON writes for a byte that is not UTF-8. That depends on the version of Go.
var replacement = sync.OnceValue(func() []byte { return escaped("\xff") })

func offsetsOf(raw, part []byte) (offsets []int) {
	for from := 0; ; from += len(part) {
		i := bytes.Index(raw[from:], part)
		if i < 0 {
			return offsets
		}
		from += i
		offsets = append(offsets, from)
	}
}

// checkText refuses a value whose encoding raw has U+FFFD in place of bytes that are not UTF-8.
func checkText(raw []byte, v reflect.Value) (err error) {
	replaced := offsetsOf(raw, replacement())
	if len(replaced) == 0 {
		return nil
	}
	seen := map[reference]bool{} // a marshaler may hide a cycle from JSON
	var w walk
	w.visit = func(p part) bool {
		if err != nil || p.isHidden() || (p.locks && p.isMarshaled()) {
			return false
		}
		if slices.ContainsFunc(textsOf(p), func(s string) bool { return !utf8.ValidString(s) && isEncodedIn(raw, replaced, s) }) {
			err = fmt.Errorf("%s is not UTF-8, so JSON would change it; use []byte, or strings.ToValidUTF8", w.name())
		}
		return isFirstVisit(seen, p.Value)
	}
	w.run(v)
	return err
}

// textsOf returns the strings that JSON or a marshaler may have written for p itself.
func textsOf(p part) (texts []string) {
	if p.Kind() == reflect.String {
		texts = append(texts, p.String())
	}
	for _, i := range p.invisible {
		if f := p.Field(i); f.Kind() == reflect.String {
			texts = append(texts, f.String())
		}
	}
	if p.pointer.other == "MarshalText" && p.CanInterface() && p.isMarshaled() {
		texts = append(texts, marshaledText(p.Value))
	}
	return texts
}

func marshaledText(v reflect.Value) string {
	defer func() { _ = recover() }() // an outer marshaler may have kept JSON from calling this one
	text, _ := pointerTo(v).Interface().(encoding.TextMarshaler).MarshalText()
	return string(text)
}

// isEncodedIn is false for a string that a marshaler has left out, or has encoded in its own way.
// replaced has the offsets of the replacements in raw.
func isEncodedIn(raw []byte, replaced []int, s string) bool {
	has := func(text []byte) bool {
		lead := bytes.Index(text, replacement())
		return slices.ContainsFunc(replaced, func(at int) bool { return at >= lead && bytes.HasPrefix(raw[at-lead:], text) })
	}
	once := escaped(s)
	return has(once) || has(escaped(string(once))) // the option "string" escapes twice
}

func escaped(s string) []byte {
	quoted, _ := json.Marshal(s) // cannot fail for a string
	return quoted[1 : len(quoted)-1]
}

// reference identifies what a pointer, a map or a slice refers to.
type reference struct {
	t       reflect.Type
	address uintptr
	length  int
}

// isFirstVisit adds v to seen if it is a reference, and returns false if it was there already.
func isFirstVisit(seen map[reference]bool, v reflect.Value) bool {
	r := reference{t: v.Type()}
	switch v.Kind() {
	case reflect.Pointer:
	case reflect.Map, reflect.Slice:
		r.length = v.Len()
	default:
		return true
	}
	r.address = v.Pointer()
	first := !seen[r]
	seen[r] = true
	return first
}
