package jsonvalue

import (
	"reflect"
	"slices"
	"sync"
	"time"
)

// facts describes how JSON treats a type. It is computed once for each type, and never changed.
type facts struct {
	methods
	// plain is true if each value reads back, as long as its strings are UTF-8 and it is not in an
	// interface. A type that contains itself is not plain, because its values can be too deep.
	plain bool

	// For a struct:
	fields []field // those that the program expects to be stored
	// invisible has the indexes of the fields that hold data, and that JSON cannot see. It leaves out
	// unexported fields beside exported ones, which programs use for state that must not be stored.
	invisible []int
	locks     bool // it has a mutex, which its marshaler may need to read the fields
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
		return new(facts)
	}
	outer = append(outer, t)
	isPlain := func(part reflect.Type) bool { return factsWithin(part, outer).plain }
	f := &facts{methods: methodsOf(t)}
	switch t.Kind() {
	case reflect.Interface:
	case reflect.Pointer, reflect.Slice, reflect.Array:
		f.plain = isPlain(t.Elem())
	case reflect.Map:
		f.plain = isPlainKey(t.Key()) && isPlain(t.Elem())
	case reflect.Struct:
		f.fields = fieldsOf(t)
		f.locks = slices.ContainsFunc(reflect.VisibleFields(t), isMutex)
		f.invisible = invisibleFields(t, slices.ContainsFunc(f.fields, func(x field) bool { return x.key != "" }))
		f.plain = len(f.invisible) == 0 && !slices.ContainsFunc(f.fields, func(x field) bool {
			return x.key == "" || x.hidden || x.unsettable || !isPlain(x.Type)
		})
	default:
		f.plain = true
	}
	f.plain = (f.plain && !f.marshals && !f.unmarshals) || t == timeType
	known.Store(t, f)
	return f
}

// isPlainKey reports whether each key of this type reads back from a map.
func isPlainKey(t reflect.Type) bool {
	zero := reflect.Zero(t)
	return (t.Kind() == reflect.String || zero.CanInt() || zero.CanUint()) && factsOf(t).plain
}

func isMutex(f reflect.StructField) bool {
	t := pointee(f.Type)
	return t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]()
}
