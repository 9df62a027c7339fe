package jsonvalue

import (
	"encoding/json"
	"reflect"
	"strings"
)

// This file finds the members of stored JSON, and the fields that they belong to.

// anything stands for a member whose contents the package does not look into.
var anything = elementOf(reflect.TypeFor[any]())

// elementOf returns a field that stands for each element of a map or a list.
func elementOf(t reflect.Type) *field {
	return &field{StructField: reflect.StructField{Name: "[]", Type: t}}
}

// knownKeys returns facts.byKey. The Go name of a field with json:"-" is known, because the program
// wants that value gone.
func knownKeys(t reflect.Type, fields []*field) map[string]*field {
	byKey := map[string]*field{}
	for _, f := range reflect.VisibleFields(t) {
		if f.Tag.Get("json") == "-" {
			byKey[f.Name] = anything
		}
	}
	for _, f := range fields {
		if !f.hidden && f.key != "" {
			byKey[f.key] = f
		}
	}
	return byKey
}

// fieldFor returns the field or the element that holds a member, or nil if a struct does not know its
// name. Like the decoder, it prefers the exact spelling, and otherwise ignores case.
func (f *facts) fieldFor(name string) *field {
	if f.byKey == nil {
		return f.element
	}
	if x := f.byKey[name]; x != nil {
		return x
	}
	for key, x := range f.byKey {
		if strings.EqualFold(key, name) {
			return x
		}
	}
	return nil
}

// membersOf returns an empty map unless raw is an object.
func membersOf(raw []byte) map[string]json.RawMessage {
	var members map[string]json.RawMessage
	if json.Unmarshal(raw, &members) != nil || members == nil {
		return map[string]json.RawMessage{}
	}
	return members
}

// elementsOf returns nil unless raw is a list.
func elementsOf(raw []byte) (elements []json.RawMessage) {
	_ = json.Unmarshal(raw, &elements)
	return elements
}

// CanHaveUnknown reports whether stored JSON can have a member that type t does not know. It cannot if t
// has no struct, or only structs with their own marshaler or unmarshaler.
func CanHaveUnknown(t reflect.Type) bool { return factsOf(t).hasStructs }

// MayHaveUnknown returns false if type t knows each member of stored, in exactly that spelling. It runs for
// each record that an Update reads, so it makes one pass, and does not validate.
func MayHaveUnknown(stored []byte, t reflect.Type) bool {
	var name []byte
	open := make([]*facts, 0, 16) // of the objects and lists around the position; t is the type of the next value
	for i := 0; i < len(stored); i++ {
		switch stored[i] {
		case '"':
			start := i + 1
			for i++; i < len(stored) && stored[i] != '"'; i++ {
				if stored[i] == '\\' {
					i++
				}
			}
			name = stored[start:min(i, len(stored))]
		case '{', '[':
			f := factsOf(pointee(t))
			open = append(open, f)
			t = f.element.Type
		case '}', ']':
			if len(open) <= 1 {
				return false
			}
			open = open[:len(open)-1]
			t = open[len(open)-1].element.Type
		case ':':
			if len(open) > 0 && open[len(open)-1].byKey != nil {
				x := open[len(open)-1].byKey[string(name)]
				if x == nil {
					return true
				}
				t = x.Type
			}
		}
	}
	return false
}
