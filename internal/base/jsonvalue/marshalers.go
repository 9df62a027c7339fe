package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
)

// This file judges a skipped part: one whose marshaler has a pointer receiver, and which JSON does not
// reach through a pointer. The decoder always finds the unmarshaler.

// needsMarshaler reports whether a skipped part reads back worse without its marshaler.
func needsMarshaler(p part) bool {
	if !p.unmarshals { // it is decoded field by field, just as it is encoded
		return false
	}
	original := pointerTo(p.Value).Elem()
	without := readBack(p.Value)
	if !without.IsValid() {
		return true
	}
	if alike(without, original) {
		return false
	}
	with := readBack(original) // an unmarshaler may change the part either way, for example to set defaults
	return with.IsValid() && !alike(without, with)
}

// skippedMarshalers reports whether a pointer to v would make JSON call more marshalers. harmed names a
// part that would read back worse then.
func skippedMarshalers(v reflect.Value) (skips bool, harmed error) {
	var w walk
	w.visit = func(p part) bool {
		if p.CanAddr() || p.isHidden() {
			return false
		}
		if !p.isSkipped() {
			return (p.Kind() == reflect.Struct || p.Kind() == reflect.Array) && !p.isMarshaled()
		}
		skips = true
		if harmed == nil && !isHarmless(p) {
			harmed = fmt.Errorf("%s does not read back what its marshaler writes", w.name())
		}
		return false
	}
	w.run(v)
	return skips, harmed
}

// isHarmless reports whether a skipped part reads back at least as well with its marshaler as without it.
func isHarmless(p part) bool {
	original := pointerTo(p.Value).Elem()
	with := readBack(original)
	if !with.IsValid() {
		return false
	}
	if needsMarshaler(p) {
		return true
	}
	if without := readBack(p.Value); without.IsValid() && alike(unaddressable(with), unaddressable(without)) {
		return true
	}
	return reflect.DeepEqual(with.Interface(), p.Interface()) || (alike(with, original) && alike(unaddressable(with), p.Value))
}

// readBack encodes v, and decodes it again. It returns an addressable value, or the zero Value after an
// error.
func readBack(v reflect.Value) reflect.Value {
	back, err := decode(encoded(v), v.Type())
	if err != nil {
		return reflect.Value{}
	}
	return back
}

// encoded returns the encoding of v, or nil if that fails. If v is addressable, JSON calls the marshalers
// of its pointer.
func encoded(v reflect.Value) []byte {
	defer func() { _ = recover() }() // a marshaler may need a field that a decoded copy lacks
	if v.CanAddr() {
		v = v.Addr()
	}
	raw, err := json.Marshal(v.Interface())
	if err != nil {
		return nil
	}
	return raw
}

func unaddressable(v reflect.Value) reflect.Value { return reflect.ValueOf(v.Interface()) }

// alike reports whether two values are equal, or have the same encoding.
func alike(a, b reflect.Value) bool {
	if reflect.DeepEqual(a.Interface(), b.Interface()) {
		return true
	}
	raw := encoded(a)
	return raw != nil && bytes.Equal(raw, encoded(b))
}
