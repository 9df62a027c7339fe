package jsonvalue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// Keep returns raw, the new encoding of a value of type t, with those members of the earlier encoding
// stored that t does not know. stored may be anything.
//
// It descends into structs, pointers, maps and lists, but not into an interface, or into a type with
// its own marshaler or unmarshaler. The members of a part that raw lacks are dropped with that part.
func Keep(stored, raw []byte, t reflect.Type) []byte {
	t = pointee(t)
	switch {
	case !MayHaveUnknown(stored, t):
	case bytes.HasPrefix(raw, []byte("{")):
		return keepInObject(stored, raw, t)
	case bytes.HasPrefix(raw, []byte("[")):
		return keepInList(stored, raw, t.Elem())
	}
	return raw
}

func keepInObject(stored, raw []byte, t reflect.Type) []byte {
	members := membersOf(raw)
	for name, value := range membersOf(stored) {
		x := factsOf(t).fieldFor(name)
		if x == nil {
			if decoderIgnores(name, t) {
				members[name] = value
			}
			continue
		}
		key := cmp.Or(x.key, name)
		if members[key] != nil {
			members[key] = Keep(value, members[key], x.Type)
		} else if x.omitZero && x.in(reflect.Zero(t)).Kind() == reflect.Struct && MayHaveUnknown(value, x.Type) {
			members[key] = Keep(value, encoded(reflect.Zero(x.Type)), x.Type) // unlike a pointer, a struct cannot be removed
		}
	}
	return encoded(reflect.ValueOf(members))
}

// decoderIgnores confirms that a struct does not know a name. Package json reads some rare tags in
// another way than fieldsOf, and an old value must never replace a new one.
func decoderIgnores(name string, t reflect.Type) bool {
	d := json.NewDecoder(bytes.NewReader(encoded(reflect.ValueOf(map[string]any{name: nil}))))
	d.DisallowUnknownFields()
	return d.Decode(reflect.New(t).Interface()) != nil
}

// keepInList is Keep for a list of elements of type t. It never goes by position, which would give one
// element's members to another after a deletion or a sort. An element is the same if its ID is, and is
// unique in both lists. Otherwise all that t knows of it must be the same.
func keepInList(stored, raw []byte, t reflect.Type) []byte {
	old, now := elementsOf(stored), elementsOf(raw)
	oldIDs, newIDs := group(old, t, idOf), group(now, t, idOf)
	identity := func(v reflect.Value) string {
		if id := idOf(v); id != "" && len(oldIDs[id]) <= 1 && len(newIDs[id]) <= 1 {
			return id
		}
		return string(encoded(v))
	}
	earlier := group(old, t, identity)
	for id, elements := range group(now, t, identity) {
		same := earlier[id]
		differs := func(e *json.RawMessage) bool { return !bytes.Equal(*e, *same[0]) }
		if len(elements) < len(same) && slices.ContainsFunc(same, differs) {
			continue // nothing shows which of them the program has removed
		}
		for i, e := range elements[:min(len(elements), len(same))] {
			*e = Keep(*same[i], *e, t)
		}
	}
	return encoded(reflect.ValueOf(now))
}

// group sorts the elements of a list by a function of their values.
func group(list []json.RawMessage, t reflect.Type, by func(reflect.Value) string) map[string][]*json.RawMessage {
	groups := map[string][]*json.RawMessage{}
	for i, element := range list {
		v, _ := decode(element, pointee(t)) // after an error, the other fields are still set
		key := by(v)
		groups[key] = append(groups[key], &list[i])
	}
	return groups
}

// idOf returns the field ID of a struct, or else its Name, by the name in JSON or in Go. It returns ""
// if both are missing or zero. The Go name of an embedded struct's field does not count, because that
// may be the ID of something else.
func idOf(v reflect.Value) string {
	for _, name := range []string{"ID", "Name"} {
		for _, f := range factsOf(v.Type()).fields {
			if id := f.in(v); !isEmpty(id) && (strings.EqualFold(f.key, name) || f.Name == "."+name) {
				return name + string(encoded(id))
			}
		}
	}
	return ""
}
