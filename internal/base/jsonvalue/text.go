package jsonvalue

import (
	"bytes"
	"encoding"
	"reflect"
	"slices"
	"unicode/utf8"
)

// replacement is what JSON writes for a byte that is not UTF-8. That depends on the version of Go.
var replacement = escaped("\xff")

func escaped(s string) []byte {
	quoted := encoded(reflect.ValueOf(s))
	return quoted[1 : len(quoted)-1]
}

// findBadText returns a part of v whose bytes are not UTF-8, and have become U+FFFD in raw.
func findBadText(raw []byte, v reflect.Value) *loss {
	if !bytes.Contains(raw, replacement) {
		return nil
	}
	seen := map[reference]bool{} // a marshaler may hide a cycle from JSON
	var find func(p part) *loss
	find = func(p part) *loss {
		if p.isHidden() || isRevisit(seen, p.Value) {
			return nil
		}
		if p.isMarshaled() && p.field != mapKey && (hasMutex(p.Type()) || !bytes.Contains(encoded(p.Value), replacement)) {
			return nil
		}
		for _, text := range textsOf(p) {
			if !utf8.ValidString(text) && isEncodedIn(raw, text) {
				return lost("is not UTF-8, so JSON would change it; use []byte, or strings.ToValidUTF8")
			}
		}
		return p.firstLoss(find)
	}
	return find(part{Value: v})
}

// isEncodedIn is false for a string that a marshaler has left out, or has encoded in its own way.
func isEncodedIn(raw []byte, s string) bool {
	once := escaped(s)
	return bytes.Contains(raw, once) || bytes.Contains(raw, escaped(string(once))) // the option "string" escapes twice
}

// reference identifies what a pointer, a map or a slice refers to.
type reference struct {
	t       reflect.Type
	address uintptr
	length  int
}

// isRevisit adds v to seen if it is a reference, and reports whether it was there already.
func isRevisit(seen map[reference]bool, v reflect.Value) bool {
	r := reference{t: v.Type()}
	switch v.Kind() {
	case reflect.Pointer:
	case reflect.Map, reflect.Slice:
		r.length = v.Len()
	default:
		return false
	}
	r.address = v.Pointer()
	again := seen[r]
	seen[r] = true
	return again
}

// hasMutex reports whether a marshaler may need a lock to read the fields of its type.
func hasMutex(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && slices.ContainsFunc(reflect.VisibleFields(t), isSync)
}

// textsOf returns the strings that JSON or a marshaler may have written for p itself.
func textsOf(p part) (texts []string) {
	defer func() { _ = recover() }() // the type may have another marshaler, or one that JSON has not called
	if p.Kind() == reflect.String {
		texts = append(texts, p.String())
	}
	f := factsOf(p.Type())
	for _, i := range f.invisible {
		texts = append(texts, p.Field(i).String()) // for another kind, that is only the name of its type
	}
	if f.marshals {
		text, _ := pointerTo(p.Value).Interface().(encoding.TextMarshaler).MarshalText()
		texts = append(texts, string(text))
	}
	return texts
}
