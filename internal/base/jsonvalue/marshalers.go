package jsonvalue

import (
	"bytes"
	"reflect"
)

// This file judges a skipped part: one whose marshaler has a pointer receiver, and which JSON does not
// reach through a pointer. The decoder always finds the unmarshaler.

func (p part) isSkipped() bool {
	f := factsOf(p.Type())
	return f.marshals && f.onValue != f.onPointer && !p.CanAddr() && !p.isInlined() && p.CanInterface()
}

// needsMarshaler reports whether a skipped part reads back worse without its marshaler.
func needsMarshaler(v reflect.Value) bool {
	if !factsOf(v.Type()).unmarshals { // it is decoded field by field, just as it is encoded
		return false
	}
	original := pointerTo(v).Elem()
	without, err := roundTrip(v)
	if err != nil || alike(without, original) {
		return err != nil
	}
	with, err := roundTrip(original) // an unmarshaler may change the part either way, for example to set defaults
	return err == nil && !alike(without, with)
}

// findHarm returns a skipped part that would read back worse if JSON got a pointer to the whole value.
func findHarm(p part) *loss {
	switch {
	case p.isHidden():
	case p.isSkipped():
		if !isHarmless(p.Value) {
			return lost("does not read back what its marshaler writes")
		}
	case (p.Kind() == reflect.Struct || p.Kind() == reflect.Array) && !p.isMarshaled():
		return p.firstLoss(findHarm)
	}
	return nil
}

// isHarmless reports whether a skipped part reads back at least as well with its marshaler as without it.
func isHarmless(v reflect.Value) bool {
	original := pointerTo(v).Elem()
	with, err := roundTrip(original)
	if err != nil || needsMarshaler(v) {
		return err == nil
	}
	without, err := roundTrip(v)
	fields := unaddressable(with) // shows what the marshaler may leave out
	return (err == nil && alike(fields, unaddressable(without))) || (alike(with, original) && alike(fields, v))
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
