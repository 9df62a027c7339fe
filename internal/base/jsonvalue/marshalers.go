package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// marshalJSON encodes a value of type t.
//
// json.Marshal skips a marshaler with a pointer receiver unless its value is addressable, whereas
// json.Unmarshal always finds the unmarshaler. Encoding through a pointer is right for a type such
// as big.Int, but would break a type whose marshaler has no inverse. So marshalJSON uses a pointer
// only if a part of the value would not read back without it.
func marshalJSON(value any, t reflect.Type) ([]byte, error) {
	raw, err := json.Marshal(value)
	if !maySkip(t, false) {
		return raw, err
	}
	pointer := pointerTo(value, t).Interface()
	if err != nil { // a marshaler may avoid the field that has failed
		back := reflect.New(t).Interface()
		if raw, retried := json.Marshal(pointer); retried == nil && json.Unmarshal(raw, back) == nil && alike(back, pointer) {
			return raw, nil
		}
		return nil, err
	}
	var w skipWalk
	w.walk(reflect.ValueOf(value), false, 0)
	if !w.needsMarshalers() {
		return raw, nil
	}
	for _, s := range w.found {
		switch {
		case s.needed && s.inMap:
			return nil, fmt.Errorf("%v would not read back, because JSON does not call its marshaler in a map; use pointers as the map's values", s.value.Type())
		case !s.inMap && !s.harmless():
			return nil, fmt.Errorf("the value needs its marshalers, but %v does not read back what its marshaler writes; add an unmarshaler, or set a Codec", s.value.Type())
		}
	}
	return json.Marshal(pointer)
}

// pointerTo returns a pointer to a copy of a value of type t.
func pointerTo(value any, t reflect.Type) reflect.Value {
	p := reflect.New(t)
	if value != nil {
		p.Elem().Set(reflect.ValueOf(value))
	}
	return p
}

// skipped is a part of a value whose marshaler json.Marshal does not call.
type skipped struct {
	value  reflect.Value
	inMap  bool // a pointer to the whole value does not make it addressable
	needed bool // it does not read back without its marshaler
}

// pointer returns a pointer to a copy of the part.
func (s *skipped) pointer() any {
	p := reflect.New(s.value.Type())
	p.Elem().Set(s.value)
	return p.Interface()
}

// readBack encodes v, which is the part or a pointer to it, and decodes it again. It returns a
// pointer, or nil after an error.
func (s *skipped) readBack(v any) any {
	defer func() { _ = recover() }() // an unmarshaler may expect only what its marshaler writes
	out := reflect.New(s.value.Type()).Interface()
	if raw, err := json.Marshal(v); err != nil || json.Unmarshal(raw, out) != nil {
		return nil
	}
	return out
}

func (s *skipped) needsMarshaler(depth int) bool {
	original, without := s.pointer(), s.readBack(s.value.Interface())
	if without == nil {
		return true
	}
	if !s.hasUnmarshaler() {
		var inner skipWalk // the part is decoded field by field, so its marshaler can help only by calling theirs
		inner.enter(s.value, s.inMap, depth)
		return inner.needsMarshalers()
	}
	if alike(without, original) {
		return false
	}
	with := s.readBack(original) // an unmarshaler may change the part either way, for example to set defaults
	return with != nil && !alike(without, with)
}

func (s *skipped) hasUnmarshaler() bool {
	return decodesJSON(s.value.Type()) || decodesText(s.value.Type())
}

// harmless reports whether the part reads back at least as well with its marshaler as without it.
func (s *skipped) harmless() bool {
	with := s.readBack(s.pointer())
	if with == nil || s.needed {
		return with != nil && (s.hasUnmarshaler() || alike(with, s.pointer()))
	}
	return alike(reflect.ValueOf(with).Elem().Interface(), reflect.ValueOf(s.readBack(s.value.Interface())).Elem().Interface())
}

// alike reports whether two values are equal, or have the same encoding.
func alike(a, b any) bool {
	if reflect.DeepEqual(a, b) {
		return true
	}
	defer func() { _ = recover() }() // a marshaler may need a field that a decoded copy lacks
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}

// skipWalk finds the skipped parts of a value. It does not look into interfaces, whose types are
// lost in any case.
type skipWalk struct{ found []skipped }

func (w *skipWalk) needsMarshalers() bool {
	return slices.ContainsFunc(w.found, func(s skipped) bool { return s.needed })
}

// maxSkipDepth ends a walk around a cycle that json.Marshal has not met, because another field
// hides it.
const maxSkipDepth = 10_000

func (w *skipWalk) walk(v reflect.Value, inMap bool, depth int) {
	depth++
	if depth > maxSkipDepth || !maySkip(v.Type(), v.CanAddr()) || streamsItself(v) {
		return
	}
	if !v.CanAddr() && skipsMarshaler(v.Type()) && v.CanInterface() {
		s := skipped{value: v, inMap: inMap}
		s.needed = s.needsMarshaler(depth)
		w.found = append(w.found, s)
		return
	}
	w.enter(v, inMap, depth)
}

// enter walks the elements or fields of v.
func (w *skipWalk) enter(v reflect.Value, inMap bool, depth int) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			w.walk(v.Elem(), inMap, depth)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			w.walk(v.Index(i), inMap, depth)
		}
	case reflect.Map:
		for _, element := range v.Seq2() {
			w.walk(element, true, depth)
		}
	case reflect.Struct:
		for f := range encodedFields(v.Type()) {
			switch field := v.Field(f.Index[0]); {
			case omitted(f, field):
			case inlined(f) && hasMarshalerTo(f.Type): // JSON calls only the methods of v
				w.enter(field, inMap, depth)
			default:
				w.walk(field, inMap, depth)
			}
		}
	}
}

// encodedFields yields the fields of a struct that JSON may encode.
func encodedFields(t reflect.Type) iter.Seq[reflect.StructField] {
	return func(yield func(reflect.StructField) bool) {
		for f := range t.Fields() {
			if (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-" && !yield(f) {
				return
			}
		}
	}
}

// inlined reports whether JSON takes the fields of f for those of its struct.
func inlined(f reflect.StructField) bool {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return f.Anonymous && name == "" && f.Type.Kind() == reflect.Struct
}

// omitted reports whether JSON leaves out a field because it is zero.
func omitted(f reflect.StructField, v reflect.Value) bool {
	tag := f.Tag.Get("json") + ","
	return (strings.Contains(tag, ",omitzero,") || (strings.Contains(tag, ",omitempty,") && v.Kind() != reflect.Struct && v.Kind() != reflect.Array)) && v.IsZero()
}

// typeUse is a type, and whether its values are addressable.
type typeUse struct {
	t           reflect.Type
	addressable bool
}

var skipCache sync.Map // from typeUse to bool

// maySkip reports whether values of type t can have skipped parts.
func maySkip(t reflect.Type, addressable bool) bool {
	use := typeUse{t, addressable}
	may, ok := skipCache.Load(use)
	if !ok {
		may = use.maySkip(map[typeUse]bool{})
		skipCache.Store(use, may)
	}
	return may.(bool)
}

func (u typeUse) maySkip(seen map[typeUse]bool) bool {
	if seen[u] {
		return false
	}
	seen[u] = true
	switch t := u.t; {
	case skipsMarshaler(t):
		return !u.addressable
	case marshalerOf(t) != noMarshaler:
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Slice:
		return typeUse{t.Elem(), true}.maySkip(seen)
	case t.Kind() == reflect.Array:
		return typeUse{t.Elem(), u.addressable}.maySkip(seen)
	case t.Kind() == reflect.Map:
		return typeUse{t.Elem(), false}.maySkip(seen)
	case t.Kind() == reflect.Struct:
		for f := range encodedFields(t) {
			if (typeUse{f.Type, u.addressable}).maySkip(seen) {
				return true
			}
		}
	}
	return false
}
