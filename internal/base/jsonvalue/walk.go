package jsonvalue

import (
	"fmt"
	"reflect"
	"strings"
)

// part is a value, or something that it contains.
type part struct {
	reflect.Value
	*facts
	field   *field // that holds the part, perhaps through a pointer; may be nil
	untyped bool   // it is in an interface, so the decoder does not know its type
	isKey   bool   // of a map
}

// walk visits the parts of a value.
type walk struct {
	// visit returns true if the walk must go on to the parts of p.
	visit func(p part) bool
	path  []step // to the part that is being visited
}

// step leads to a field, to the value of a map's key, or to an element. It is formatted only for an error.
type step struct {
	name  string
	key   reflect.Value
	index int
}

func (w *walk) run(v reflect.Value) { w.enter(part{Value: v}) }

func (w *walk) enter(p part) {
	p.facts = factsOf(p.Type())
	if !w.visit(p) {
		return
	}
	switch p.Kind() {
	case reflect.Pointer:
		p.Value = p.Elem()
		if p.IsValid() {
			w.enter(p)
		}
	case reflect.Interface:
		if !p.IsNil() {
			w.enter(part{Value: p.Elem(), untyped: true})
		}
	case reflect.Struct:
		w.enterFields(p)
	case reflect.Map:
		w.enterEntries(p)
	case reflect.Slice, reflect.Array:
		if elem := p.Type().Elem(); elem.Kind() == reflect.Uint8 && factsOf(elem).plain {
			return
		}
		for i := range p.Len() {
			w.take(step{index: i}, part{Value: p.Index(i), untyped: p.untyped})
		}
	}
}

func (w *walk) enterFields(p part) {
	for i := range p.fields {
		f := &p.fields[i]
		if v, err := p.FieldByIndexErr(f.Index); err == nil && !f.omits(v) { // an embedded pointer may be nil
			w.take(step{name: f.Name}, part{Value: v, field: f, untyped: p.untyped})
		}
	}
}

func (w *walk) enterEntries(p part) {
	for entries := p.MapRange(); entries.Next(); {
		key := entries.Key()
		w.take(step{name: "[a key]"}, part{Value: key, untyped: p.untyped, isKey: true})
		w.take(step{key: key}, part{Value: entries.Value(), untyped: p.untyped})
	}
}

func (w *walk) take(s step, to part) {
	w.path = append(w.path, s)
	w.enter(to)
	w.path = w.path[:len(w.path)-1]
}

// maxName limits the length of a part's name, and so the steps that it needs.
const maxName = 200

// name returns the name of the current part for an error, with its path in the syntax of Go.
func (w *walk) name() string {
	if len(w.path) == 0 {
		return "the value"
	}
	var path strings.Builder
	for _, s := range w.path[:min(len(w.path), maxName)] {
		switch {
		case s.name != "":
			path.WriteString(s.name)
		case s.key.IsValid():
			fmt.Fprintf(&path, "[%#v]", s.key)
		default:
			fmt.Fprintf(&path, "[%d]", s.index)
		}
	}
	return fmt.Sprintf("field %.*s", maxName, strings.TrimPrefix(path.String(), "."))
}

// isInlined reports whether p is an embedded struct without a key, whose methods JSON does not call.
func (p part) isInlined() bool { return p.field != nil && p.field.key == "" }

// isHidden reports whether JSON leaves out p in favor of another field.
func (p part) isHidden() bool { return p.field != nil && p.field.hidden }

// isMarshaled reports whether a method of p encodes it.
func (p part) isMarshaled() bool { return p.marshals && !p.isInlined() && p.encodesItself(p.Value) }

// isSkipped reports whether p has a marshaler that JSON would call only through a pointer.
func (p part) isSkipped() bool {
	return p.needsAddress && !p.CanAddr() && !p.isInlined() && p.CanInterface()
}
