package jsonvalue

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strings"
)

// This file knows which methods package json calls. From Go 1.27 on, that package is built on its
// version 2, and also calls MarshalJSONTo, UnmarshalJSONFrom and AppendText. The first two are
// found by reflection, because Go 1.26 lacks the types of their parameters. Only constant names in
// MethodByName let the linker drop unused methods.

// backedByV2 asks package json itself, because a GOEXPERIMENT can select either implementation.
var backedByV2 = string(encoded(reflect.ValueOf(appender{}))) == `""`

type appender struct{}

func (appender) AppendText(b []byte) ([]byte, error) { return b, nil }

// marshalers is a set of the methods that JSON may call to encode a value.
type marshalers struct {
	stream bool // MarshalJSONTo comes first, but may leave a value to the others
	json   bool
	text   bool
}

func marshalersOf(t reflect.Type) marshalers {
	stream, _ := t.MethodByName("MarshalJSONTo")
	return marshalers{
		stream: takes(stream, "*jsontext.Encoder"),
		json:   implements[json.Marshaler](t),
		text:   implements[encoding.TextMarshaler](t) || (backedByV2 && implements[encoding.TextAppender](t)),
	}
}

func hasMarshaler(t reflect.Type) bool { return marshalersOf(t) != marshalers{} }

func hasUnmarshaler(t reflect.Type) bool {
	stream, _ := t.MethodByName("UnmarshalJSONFrom")
	return takes(stream, "*jsontext.Decoder") || implements[json.Unmarshaler](t) || implements[encoding.TextUnmarshaler](t)
}

func implements[I any](t reflect.Type) bool { return t.Implements(reflect.TypeFor[I]()) }

// takes reports whether a method exists, and has this parameter of version 2.
func takes(m reflect.Method, parameter string) bool {
	return backedByV2 && m.Type != nil && strings.HasSuffix(m.Type.String(), parameter+") error")
}

// methodSource returns the embedded field from which a struct gets its marshaler, or its unmarshaler if it has
// no marshaler. It returns nil if there is no such field.
func methodSource(t reflect.Type, marshals bool) (source *reflect.StructField) {
	for _, f := range reflect.VisibleFields(t) { // the last one is the innermost
		if !f.Anonymous || pointee(f.Type) == t {
			continue
		}
		p := reflect.PointerTo(pointee(f.Type))
		if (!marshals && hasUnmarshaler(p)) || (marshals && (hasMarshaler(f.Type) || hasMarshaler(p)) && encodesLike(t, f.Type)) {
			source = &f
		}
	}
	return source
}

// encodesLike reports whether a struct passes its encoding on to an embedded field. Package reflect does
// not show where a method is declared. But with a promoted marshaler, the zero struct is encoded like
// the zero field, or fails at a nil pointer.
func encodesLike(t, embedded reflect.Type) bool {
	whole := encoded(reflect.New(t))
	return whole == nil || bytes.Equal(whole, encoded(reflect.New(embedded)))
}

// isMarshaled reports whether JSON leaves the encoding of p to a method.
func (p part) isMarshaled() bool {
	f := factsOf(p.Type())
	v, set := p.Value, f.onValue
	if v.CanAddr() {
		v, set = v.Addr(), f.onPointer
	}
	return f.marshals && !p.isInlined() && (set.json || set.text || (set.stream && streamsItself(v)))
}

// streamsItself reports whether v's MarshalJSONTo encodes it, and does not leave that to JSON.
func streamsItself(v reflect.Value) (streams bool) {
	streams = true // also if the method cannot be called, or panics
	defer func() { _ = recover() }()
	marshal := v.MethodByName("MarshalJSONTo")
	encoder := reflect.New(marshal.Type().In(0).Elem())
	encoder.MethodByName("Reset").Call([]reflect.Value{reflect.ValueOf(io.Discard)})
	err, _ := marshal.Call([]reflect.Value{encoder})[0].Interface().(error)
	return !errors.Is(err, errors.ErrUnsupported)
}
