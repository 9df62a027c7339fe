package jsonvalue

import (
	"encoding"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"runtime"
	"slices"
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

// methods describes the marshalers and unmarshalers of a type. It is empty for a pointer and an
// interface, whose elements have them.
type methods struct {
	marshals   bool // a pointer to the type has a marshaler
	unmarshals bool
	// needsAddress is true if JSON may call another marshaler for an addressable value than for any other.
	needsAddress bool
	value        marshalers
	pointer      marshalers
	// A struct can get a method from a field that it embeds, and that method knows no other field. These
	// are the index sequences of such fields, or nil.
	marshalerAt   []int
	unmarshalerAt []int
}

// marshalers has the methods that JSON may call to encode a value.
type marshalers struct {
	stream bool   // MarshalJSONTo comes first, but may leave a value to the other
	other  string // the name of the preferred other method, or ""
}

func methodsOf(t reflect.Type) methods {
	var m methods
	if t.Kind() == reflect.Pointer || t.Kind() == reflect.Interface {
		return m
	}
	p := reflect.PointerTo(t)
	m.value = marshalersOf(t)
	m.pointer = marshalersOf(p)
	m.marshals = m.pointer != marshalers{}
	m.unmarshals = unmarshalerOf(p).Name != ""
	m.needsAddress = m.value != m.pointer
	m.marshalerAt = declaredAt(t, marshalerOf)
	m.unmarshalerAt = declaredAt(t, unmarshalerOf)
	return m
}

func marshalersOf(t reflect.Type) marshalers {
	return marshalers{stream: marshalerOf(t).Name == "MarshalJSONTo", other: otherMarshalerOf(t).Name}
}

// marshalerOf returns the method that JSON tries first to encode type t, or the zero Method. Only
// constant names in MethodByName let the linker drop unused methods.
func marshalerOf(t reflect.Type) reflect.Method {
	if m, ok := t.MethodByName("MarshalJSONTo"); ok && takesStream(m, "Encoder") {
		return m
	}
	return otherMarshalerOf(t)
}

func otherMarshalerOf(t reflect.Type) (m reflect.Method) {
	switch {
	case t.Implements(reflect.TypeFor[json.Marshaler]()):
		m, _ = t.MethodByName("MarshalJSON")
	case t.Implements(reflect.TypeFor[encoding.TextAppender]()) && backedByV2():
		m, _ = t.MethodByName("AppendText")
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		m, _ = t.MethodByName("MarshalText")
	}
	return m
}

// unmarshalerOf is like marshalerOf, for decoding.
func unmarshalerOf(t reflect.Type) (m reflect.Method) {
	switch stream, ok := t.MethodByName("UnmarshalJSONFrom"); {
	case ok && takesStream(stream, "Decoder"):
		m = stream
	case t.Implements(reflect.TypeFor[json.Unmarshaler]()):
		m, _ = t.MethodByName("UnmarshalJSON")
	case t.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
		m, _ = t.MethodByName("UnmarshalText")
	}
	return m
}

// takesStream reports whether a concrete type's method has the signature func(*jsontext.NAME) error, and JSON calls it.
func takesStream(m reflect.Method, name string) bool {
	f := m.Type
	if !backedByV2() || f.NumIn() != 2 || f.NumOut() != 1 || f.Out(0) != reflect.TypeFor[error]() {
		return false
	}
	stream := f.In(1) // after the receiver
	return stream.Kind() == reflect.Pointer && stream.Elem().PkgPath() == "encoding/json/jsontext" && stream.Elem().Name() == name
}

// declaredAt returns the index sequence of the embedded field that declares a struct's method.
func declaredAt(t reflect.Type, method func(reflect.Type) reflect.Method) (index []int) {
	var outer []reflect.Type // a type can embed itself
	for from := promotedFrom(t, method); from >= 0 && !slices.Contains(outer, t); from = promotedFrom(t, method) {
		outer = append(outer, t)
		index = append(index, from)
		t = pointee(t.Field(from).Type)
	}
	return index
}

// promotedFrom returns the index of the embedded field from which type t gets a method, or -1.
func promotedFrom(t reflect.Type, method func(reflect.Type) reflect.Method) int {
	m := innermost(t, method)
	if t.Kind() != reflect.Struct || !isGenerated(m) {
		return -1
	}
	from := -1
	for f := range t.Fields() {
		candidate := innermost(pointee(f.Type), method)
		if f.Anonymous && pointee(f.Type) != t && candidate.Name == m.Name && (from < 0 || !isGenerated(candidate)) { // the shallowest one wins
			from = f.Index[0]
		}
	}
	return from
}

// innermost returns a method of a pointer to t, or the method of t to which that passes its calls.
func innermost(t reflect.Type, method func(reflect.Type) reflect.Method) reflect.Method {
	m := method(reflect.PointerTo(t))
	if onValue := method(t); onValue.Name == m.Name || t.Kind() == reflect.Interface {
		return onValue
	}
	return m
}

// isGenerated reports whether the compiler has written a method that only passes its calls on. Package
// reflect has no other way to tell a promoted method from a declared one.
func isGenerated(m reflect.Method) bool {
	if !m.Func.IsValid() { // there is none, or it is of an interface
		return false
	}
	fn := runtime.FuncForPC(m.Func.Pointer())
	if fn == nil {
		return false
	}
	file, _ := fn.FileLine(fn.Entry())
	return file == "<autogenerated>"
}

// encodesItself reports whether JSON leaves the encoding of v to a method.
func (m *methods) encodesItself(v reflect.Value) bool {
	set := m.value
	if v.CanAddr() && m.marshals {
		set = m.pointer
		v = v.Addr()
	}
	return set.other != "" || (set.stream && streamsItself(v))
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
