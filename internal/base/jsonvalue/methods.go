package jsonvalue

import (
	"encoding"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"sync"
)

// This file knows which methods package json calls. From Go 1.27 on, that package is built on its
// version 2, and also calls MarshalJSONTo, UnmarshalJSONFrom and AppendText. The first two are
// found by reflection, because Go 1.26 lacks the types of their parameters.

// backedByV2 asks package json itself, because a GOEXPERIMENT can select either implementation.
var backedByV2 = sync.OnceValue(func() bool {
	raw, _ := json.Marshal(appender{}) // cannot fail
	return string(raw) == `""`
})

type appender struct{}

func (appender) AppendText(b []byte) ([]byte, error) { return b, nil }

// hasMarshalerTo reports whether JSON calls MarshalJSONTo for type t. That method comes before all
// others, but it may leave a value to them by returning errors.ErrUnsupported.
func hasMarshalerTo(t reflect.Type) bool {
	m, ok := t.MethodByName("MarshalJSONTo") // only a constant name lets the linker drop unused methods
	return ok && t.Kind() != reflect.Interface && takesStream(m, "Encoder")
}

// streamsItself reports whether v's own MarshalJSONTo encodes it, and does not leave that to JSON.
// It is false for a pointer, whose element has the answer.
func streamsItself(v reflect.Value) (streams bool) {
	if v.Kind() == reflect.Pointer || !v.CanInterface() || !hasMarshalerTo(v.Type()) {
		return false
	}
	streams = true // if the method panics, JSON has not called it, for example because of omitzero
	defer func() { _ = recover() }()
	marshal := v.MethodByName("MarshalJSONTo")
	encoder := reflect.New(marshal.Type().In(0).Elem())
	encoder.MethodByName("Reset").Call([]reflect.Value{reflect.ValueOf(io.Discard)})
	err, _ := marshal.Call([]reflect.Value{encoder})[0].Interface().(error)
	return !errors.Is(err, errors.ErrUnsupported)
}

// takesStream reports whether a concrete type's method has the signature func(*jsontext.NAME) error, and JSON calls it.
func takesStream(m reflect.Method, name string) bool {
	f := m.Type
	if !backedByV2() || f.NumIn() != 2 || f.NumOut() != 1 || f.Out(0) != errorType {
		return false
	}
	stream := f.In(1) // after the receiver
	return stream.Kind() == reflect.Pointer && stream.Elem().PkgPath() == "encoding/json/jsontext" && stream.Elem().Name() == name
}

// marshaler is a method other than MarshalJSONTo. JSON prefers the greater one.
type marshaler int

const (
	noMarshaler marshaler = iota
	marshalText
	appendText
	marshalJSONBytes
)

// marshalerOf returns the method that JSON calls for type t, unless MarshalJSONTo encodes the value.
func marshalerOf(t reflect.Type) marshaler {
	switch {
	case t.Implements(reflect.TypeFor[json.Marshaler]()):
		return marshalJSONBytes
	case t.Implements(reflect.TypeFor[encoding.TextAppender]()) && backedByV2():
		return appendText
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return marshalText
	}
	return noMarshaler
}

// skipsMarshaler reports whether JSON may call another marshaler for an addressable value of type t
// than for any other.
func skipsMarshaler(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return marshalerOf(p) > marshalerOf(t) || (hasMarshalerTo(p) && !hasMarshalerTo(t))
}

// decodesJSON reports whether a method of type t decodes any kind of JSON value.
func decodesJSON(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	m, ok := p.MethodByName("UnmarshalJSONFrom")
	return (ok && takesStream(m, "Decoder")) || p.Implements(reflect.TypeFor[json.Unmarshaler]())
}

// decodesText reports whether a method of type t decodes strings.
func decodesText(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}
