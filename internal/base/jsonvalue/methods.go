package jsonvalue

import (
	"encoding"
	"encoding/json"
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
	return ok && takesStream(t, m, "Encoder")
}

// takesStream reports whether t's method m has the signature func(*jsontext.NAME) error, and JSON calls it.
func takesStream(t reflect.Type, m reflect.Method, name string) bool {
	first := 1 // after the receiver
	if t.Kind() == reflect.Interface {
		first = 0
	}
	f := m.Type
	if !backedByV2() || f.NumIn() != first+1 || f.NumOut() != 1 || f.Out(0) != errorType {
		return false
	}
	stream := f.In(first)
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
	return (ok && takesStream(p, m, "Decoder")) || p.Implements(reflect.TypeFor[json.Unmarshaler]())
}

// decodesText reports whether a method of type t decodes strings.
func decodesText(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}
