// Package jsonvalue is the default encoding of the values of tables and queues: JSON, with checks
// for lost data.
package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"sync"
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

// Marshal encodes a value of type t. It refuses one that JSON encodes without an error, but
// certainly stores wrong. The common case costs two searches of the encoding, and a look at the
// value's interfaces that have methods.
func Marshal(value any, t reflect.Type) ([]byte, error) {
	raw, err := marshalJSON(value, t)
	if err != nil {
		return nil, err
	}
	if bytes.Contains(raw, []byte(`\ufffd`)) || bytes.Contains(raw, []byte("\ufffd")) { // JSON may have replaced invalid UTF-8
		w := partWalk{search: &texts, match: func(v reflect.Value) bool { return isBinary(v.String()) && isEncodedIn(raw, v.String()) }}
		if path, _, found := w.find(valueOf(value, t), texts.routeOf(t), 0); found {
			return nil, fmt.Errorf("%s is a string with binary data, which JSON would change; use []byte instead", partName(path))
		}
	}
	if r := interfaces.routeOf(t); r != nil {
		if err := checkErrors(raw, valueOf(value, t), r); err != nil {
			return nil, err
		}
	}
	return raw, nil
}

// checkErrors refuses a value that its own type cannot decode, if it has an error whose text is
// lost. Any other interface is accepted, because a reader may use another type.
func checkErrors(raw []byte, v reflect.Value, r *route) error {
	w := partWalk{search: &interfaces, match: func(part reflect.Value) bool { return !part.IsNil() && part.Elem().Type().Implements(errorType) }}
	if _, _, found := w.find(v, r, 0); !found || json.Unmarshal(raw, reflect.New(v.Type()).Interface()) == nil {
		return nil
	}
	w.match = func(part reflect.Value) bool { return losesText(raw, part) }
	if path, part, found := w.find(v, r, 0); found {
		return fmt.Errorf("%s has the interface type %v, and JSON would lose the text of its error; use a string instead", partName(path), part.Type())
	}
	return nil
}

var errorType = reflect.TypeFor[error]()

// valueOf is like reflect.ValueOf, but keeps the type t if that is an interface.
func valueOf(value any, t reflect.Type) reflect.Value {
	if t.Kind() == reflect.Interface {
		return pointerTo(value, t).Elem()
	}
	return reflect.ValueOf(value)
}

func partName(path string) string {
	if path == "" {
		return "the value"
	}
	return "field " + strings.TrimPrefix(path, ".")
}

// partSearch selects parts of values by their type.
type partSearch struct {
	wants  func(reflect.Type) bool
	enters func(reflect.Type) bool // whether to look at the contents of a type that is not wanted
	routes sync.Map                // from reflect.Type to *route
}

var (
	texts = partSearch{
		wants:  func(t reflect.Type) bool { return t.Kind() == reflect.String },
		enters: func(reflect.Type) bool { return true },
	}
	interfaces = partSearch{
		wants: func(t reflect.Type) bool { return t.Kind() == reflect.Interface && t.NumMethod() > 0 },
		enters: func(t reflect.Type) bool { // JSON can decode anything into an empty interface
			return t.Kind() != reflect.Interface && !decodesJSON(t)
		},
	}
)

// route leads to the wanted parts of a type's values. It is nil for a type that has none.
type route struct {
	wanted    bool
	key, elem *route
	fields    []fieldRoute
}

type fieldRoute struct {
	index int
	*route
}

func (s *partSearch) routeOf(t reflect.Type) *route {
	r, ok := s.routes.Load(t)
	if !ok {
		r = s.build(t, map[reflect.Type]*route{})
		s.routes.Store(t, r)
	}
	return r.(*route)
}

func (s *partSearch) build(t reflect.Type, built map[reflect.Type]*route) *route {
	if r, ok := built[t]; ok || !s.reaches(t, map[reflect.Type]bool{}) {
		return r
	}
	r := &route{wanted: s.wants(t)}
	built[t] = r
	switch t.Kind() {
	case reflect.Map:
		r.key, r.elem = s.build(t.Key(), built), s.build(t.Elem(), built)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		r.elem = s.build(t.Elem(), built)
	case reflect.Struct:
		for f := range encodedFields(t) {
			if inner := s.build(f.Type, built); inner != nil {
				r.fields = append(r.fields, fieldRoute{f.Index[0], inner})
			}
		}
	}
	return r
}

// reaches reports whether values of type t can have wanted parts.
func (s *partSearch) reaches(t reflect.Type, seen map[reflect.Type]bool) bool {
	if s.wants(t) || seen[t] || !s.enters(t) {
		return s.wants(t)
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Map:
		return s.reaches(t.Key(), seen) || s.reaches(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return s.reaches(t.Elem(), seen)
	case reflect.Struct:
		for f := range encodedFields(t) {
			if s.reaches(f.Type, seen) {
				return true
			}
		}
	}
	return t.Kind() == reflect.Interface
}

// partWalk follows a route through one value.
type partWalk struct {
	search *partSearch
	match  func(reflect.Value) bool
	cyclic bool
}

// find returns the first wanted part that matches, and its path in the syntax of Go. It gives up at
// a cycle, which a marshaler may have hidden from JSON.
func (w *partWalk) find(v reflect.Value, r *route, depth int) (path string, part reflect.Value, found bool) {
	depth++
	if depth > maxSkipDepth {
		w.cyclic = true
	}
	if r == nil || w.cyclic {
		return "", v, false
	}
	if r.wanted && w.match(v) {
		return "", v, true
	}
	switch v.Kind() {
	case reflect.Interface:
		if !v.IsNil() {
			return w.find(v.Elem(), w.search.routeOf(v.Elem().Type()), depth)
		}
	case reflect.Pointer:
		if !v.IsNil() {
			return w.find(v.Elem(), r.elem, depth)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if path, part, found := w.find(v.Index(i), r.elem, depth); found {
				return fmt.Sprintf("[%d]%s", i, path), part, true
			}
		}
	case reflect.Map:
		for entries := v.MapRange(); entries.Next(); {
			if _, part, found := w.find(entries.Key(), r.key, depth); found {
				return "[a key]", part, true
			}
			if path, part, found := w.find(entries.Value(), r.elem, depth); found {
				return fmt.Sprintf("[%#v]%s", entries.Key(), path), part, true
			}
		}
	case reflect.Struct:
		for _, f := range r.fields {
			if path, part, found := w.find(v.Field(f.index), f.route, depth); found {
				return "." + v.Type().Field(f.index).Name + path, part, true
			}
		}
	}
	return "", v, false
}
