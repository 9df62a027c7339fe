// Package jsonvalue is the default encoding of the values of tables and queues. It is JSON, but it
// refuses what package json loses by itself:
//
//   - a string that is not UTF-8
//   - bytes that do not decode into the type
//   - an integer beyond 2^53 in an empty interface
//   - a struct whose data JSON cannot see
//   - a field that another hides
//
// What a type's own marshaler or unmarshaler chooses is no loss. Neither is an unexported field beside
// exported ones.
//
// The check walks the value. If a part has such a method, the check decodes the value, and compares it with
// the copy. A value of a plain type needs neither step.
//
// The package also keeps the members of stored JSON that a type does not know; see [Keep].
package jsonvalue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
)

// Codec is a kv.Codec. It takes each value to have its dynamic type.
type Codec struct{}

// Marshal calls the function Marshal.
func (Codec) Marshal(v any) ([]byte, error) {
	if v == nil {
		return json.Marshal(nil)
	}
	return Marshal(v, reflect.TypeOf(v))
}

// Typed is a codec that needs the declared type of a value, which may be an interface.
type Typed interface {
	MarshalAs(v any, t reflect.Type) ([]byte, error)
}

// MarshalAs calls the function Marshal.
func (Codec) MarshalAs(v any, t reflect.Type) ([]byte, error) { return Marshal(v, t) }

// Unmarshal is json.Unmarshal.
func (Codec) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v) }

// Marshal encodes a value of type t, unless a part of it would be lost. The error names that part.
//
// JSON calls a marshaler with a pointer receiver only if it reaches the value through a pointer.
// Calling it is right for big.Int, but wrong for a marshaler that hides a password. So Marshal uses a
// pointer only if the value does not read back without one.
func Marshal(value any, t reflect.Type) ([]byte, error) {
	v := reflect.ValueOf(value)
	if t.Kind() == reflect.Interface {
		v = reflect.New(t).Elem()
		if value != nil {
			v.Set(reflect.ValueOf(value))
		}
	}
	raw, err := encode(value, v)
	if err == nil {
		return raw, nil
	}
	pointer := pointerTo(v)
	if bytes.Equal(encoded(pointer), encoded(v)) {
		return nil, err
	}
	if harmed := findHarm(part{Value: v}); harmed != nil {
		return nil, fmt.Errorf("%w; a pointer to the whole value does not help, because %w", err, harmed)
	}
	return encode(pointer.Interface(), pointer.Elem())
}

// encode encodes value, and checks the result against v, which is value or what it points to.
func encode(value any, v reflect.Value) ([]byte, error) {
	raw, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	if !factsOf(v.Type()).plain && isTooDeep(raw) {
		return nil, fmt.Errorf("the value exceeds the decoder's depth of %d", maxDepth)
	}
	if lost := cmp.Or(findBadText(raw, v), checkParts(raw, v)); lost != nil {
		return nil, lost
	}
	return raw, nil
}

// maxDepth is the deepest nesting that package json decodes. It encodes any depth.
const maxDepth = 10_000

func isTooDeep(raw []byte) bool {
	return bytes.Count(raw, []byte("{"))+bytes.Count(raw, []byte("[")) > maxDepth && !json.Valid(raw)
}

var errDecoderPanics = errors.New("the decoder panics")

// decode returns an addressable value of type t.
func decode(raw []byte, t reflect.Type) (back reflect.Value, err error) {
	defer func() {
		if recover() != nil { // an unmarshaler may expect only what its marshaler writes
			err = errDecoderPanics
		}
	}()
	back = reflect.New(t).Elem()
	return back, json.Unmarshal(raw, back.Addr().Interface())
}

// encoded returns the encoding of v, or nil if that fails. If v is addressable, JSON calls the marshalers
// of its pointer.
func encoded(v reflect.Value) []byte {
	defer func() { _ = recover() }() // a marshaler may need a field that a decoded copy lacks
	if v.CanAddr() {
		v = v.Addr()
	}
	raw, _ := json.Marshal(v.Interface())
	return raw
}

// roundTrip encodes v, and decodes it again.
func roundTrip(v reflect.Value) (reflect.Value, error) { return decode(encoded(v), v.Type()) }

// pointerTo returns a pointer to a copy of v.
func pointerTo(v reflect.Value) reflect.Value {
	p := reflect.New(v.Type())
	p.Elem().Set(v)
	return p
}
