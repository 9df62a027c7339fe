package kv

import (
	"reflect"
	"slices"
	"sync"
)

// This file looks through Subs and wrappers. It only finds out where keys are. No call may go to the
// store that it finds, because that would bypass the wrapper.

// unwrap returns the store below the Subs of s and below its wrappers that have Unwrap, and the
// prefix that s has there.
func unwrap(s KV) (root KV, prefix string) {
	for {
		parent, below := parentOf(s)
		prefix = below + prefix
		wrapper, ok := parent.(interface{ Unwrap() KV })
		if !ok {
			return parent, prefix
		}
		if s = wrapper.Unwrap(); s == nil {
			return parent, prefix
		}
	}
}

// parentOf returns the store that s is a Sub of, and the prefix. If s is no Sub, that is s itself.
func parentOf(s KV) (parent KV, prefix string) {
	for {
		switch view := s.(type) {
		case *sub:
			s, prefix = view.s, view.prefix+prefix
		case subStore:
			s = view.sub
		default:
			return s, prefix
		}
	}
}

// storesIn returns the KV that a wrapper embeds, or nil. all has that store, or else those in the
// wrapper's named fields. It is empty if the wrapper may also have stores that no field shows.
func storesIn(wrapper KV) (embedded KV, all []KV) {
	v := reflect.Indirect(reflect.ValueOf(wrapper))
	if v.Kind() != reflect.Struct {
		return nil, nil
	}
	if !v.CanAddr() {
		copied := reflect.New(v.Type()).Elem()
		copied.Set(v)
		v = copied
	}
	var named, locks []reflect.Value
	hidden := false
	for _, f := range reflect.VisibleFields(v.Type()) {
		field, err := v.FieldByIndexErr(f.Index)
		if err != nil {
			continue
		}
		field = reflect.NewAt(f.Type, field.Addr().UnsafePointer()) // the field may be unexported
		isStruct := f.Type.Kind() == reflect.Struct                 // a copy of it could include a lock
		if !isStruct {
			field = field.Elem()
		}
		switch t := field.Type(); {
		case t == reflect.TypeFor[*sync.Mutex]() || t == reflect.TypeFor[*sync.RWMutex]():
			locks = append(locks, field)
		case !t.Implements(kvType):
			hidden = hidden || yieldsStores(t)
		case !f.Anonymous:
			named = append(named, field)
		case !isStruct && !field.IsZero(): // the fields of an embedded struct come next
			embedded = field.Interface().(KV)
			return embedded, []KV{embedded}
		}
	}
	if hidden {
		return nil, nil
	}
	return nil, readStores(named, locks)
}

var kvType = reflect.TypeFor[KV]()

// yieldsStores reports whether t is a map, a slice, an array or a function of stores, or of structs
// with a store.
func yieldsStores(t reflect.Type) bool {
	switch kind := t.Kind(); {
	case kind == reflect.Map || kind == reflect.Slice || kind == reflect.Array:
		return hasStore(t.Elem())
	case kind == reflect.Func && t.NumOut() > 0:
		return hasStore(t.Out(0))
	}
	return false
}

func hasStore(t reflect.Type) bool {
	if t.Implements(kvType) {
		return true
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	isStore := func(f reflect.StructField) bool { return f.Type.Implements(kvType) }
	return t.Kind() == reflect.Struct && slices.ContainsFunc(reflect.VisibleFields(t), isStore)
}

// tryingLocks keeps one call of readStores from finding a lock that another one holds.
var tryingLocks sync.Mutex

// readStores returns the stores in a wrapper's fields. The wrapper may replace them under its locks,
// so readStores holds those. It returns nothing if one is taken, because its own caller may hold that.
func readStores(fields, locks []reflect.Value) (stores []KV) {
	if len(locks) > 0 {
		tryingLocks.Lock()
		defer tryingLocks.Unlock()
	}
	for _, field := range slices.DeleteFunc(locks, reflect.Value.IsNil) {
		switch lock := field.Interface().(type) {
		case *sync.Mutex:
			if !lock.TryLock() {
				return nil
			}
			defer lock.Unlock()
		case *sync.RWMutex:
			if !lock.TryRLock() {
				return nil
			}
			defer lock.RUnlock()
		}
	}
	for _, field := range slices.DeleteFunc(fields, reflect.Value.IsZero) {
		stores = append(stores, field.Interface().(KV))
	}
	return stores
}

// sameStore is like a == b, which would panic for a struct with a func or a slice. Two such stores
// are the same if one interface value is a copy of the other.
func sameStore(a, b KV) bool {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	return x == y || (x.Comparable() && a == b)
}
