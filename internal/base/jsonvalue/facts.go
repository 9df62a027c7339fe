package jsonvalue

import (
	"reflect"
	"slices"
	"sync"
	"time"
)

// facts describes how JSON treats a type. It is computed once for each type, and never changed. A pointer
// and an interface have no methods here, because their elements have them.
type facts struct {
	onValue    marshalers
	onPointer  marshalers
	marshals   bool // a pointer to the type has a marshaler
	unmarshals bool
	// plain is true if each value reads back, as long as its strings are UTF-8 and it is not in an
	// interface. A type that contains itself is not plain, because its values can be too deep.
	plain bool
	// needsDecoder is true if only the decoder can tell what becomes of a value, even if each of its
	// parts reads back.
	needsDecoder bool
	// hasStructs is true if the type may contain a struct without methods, whose JSON can have unknown members.
	hasStructs bool
	// These are the members of the type's JSON. With methods, that JSON is opaque: its element is anything.
	element *field            // of a map or a list; otherwise anything
	byKey   map[string]*field // nil except for a struct

	// For a struct:
	fields []*field // those that the program expects to be stored
	// invisible has the indexes of the fields that hold data, and that JSON cannot see. It leaves out
	// unexported fields beside exported ones, which programs use for state that must not be stored.
	invisible    []int
	methodSource *field // the embedded field that provides its marshaler, or else its unmarshaler; may be nil
}

var known sync.Map // from reflect.Type to *facts

var timeType = reflect.TypeFor[time.Time]()

func factsOf(t reflect.Type) *facts { return factsWithin(t, nil) }

// factsWithin is factsOf for a part of the types outer, whose facts are being computed.
func factsWithin(t reflect.Type, outer []reflect.Type) *facts {
	if f, ok := known.Load(t); ok {
		return f.(*facts)
	}
	if slices.Contains(outer, t) {
		return &facts{hasStructs: true}
	}
	of := func(part reflect.Type) *facts { return factsWithin(part, append(outer, t)) }
	pointer := reflect.PointerTo(t)
	f := &facts{
		onValue:    marshalersOf(t),
		onPointer:  marshalersOf(pointer),
		marshals:   marshalerOf(pointer).Name != "",
		unmarshals: unmarshalerOf(pointer).Name != "",
		element:    anything,
	}
	opaque := f.marshals || f.unmarshals
	switch t.Kind() {
	case reflect.Interface:
		f.needsDecoder = t.NumMethod() > 0
	case reflect.Map, reflect.Pointer, reflect.Slice, reflect.Array:
		f.plain = of(t.Elem()).plain
		f.needsDecoder = t.Kind() == reflect.Map && !isPlainKey(t.Key())
		if !opaque {
			f.hasStructs = of(t.Elem()).hasStructs
			f.element = elementOf(t.Elem())
		}
	case reflect.Struct:
		f.fields = fieldsOf(t)
		switch {
		case f.marshals:
			f.methodSource = methodSource(t, marshalerOf)
		case f.unmarshals:
			f.methodSource = methodSource(t, unmarshalerOf)
		default:
			f.hasStructs = true
			f.byKey = knownKeys(t, f.fields)
		}
		f.invisible = invisibleFields(t, f.fields)
		f.plain = len(f.invisible) == 0
		for _, x := range f.fields {
			f.plain = f.plain && of(x.Type).plain && x.key != "" && !x.hidden
			f.needsDecoder = f.needsDecoder || x.unsettable
		}
	default:
		f.plain = true
	}
	f.needsDecoder = f.needsDecoder || opaque
	f.plain = (f.plain && !f.needsDecoder) || t == timeType
	known.Store(t, f)
	return f
}

// isPlainKey reports whether each key of this type reads back from a map.
func isPlainKey(t reflect.Type) bool {
	zero := reflect.Zero(t)
	return (t.Kind() == reflect.String || zero.CanInt() || zero.CanUint()) && factsOf(t).plain
}
