package kv

import "reflect"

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

// embeddedStore returns the KV that a wrapper embeds, or nil. It reads no named field, because a
// wrapper may replace such a field under a lock of its own.
func embeddedStore(wrapper KV) KV {
	v := reflect.Indirect(reflect.ValueOf(wrapper))
	if v.Kind() != reflect.Struct {
		return nil
	}
	if !v.CanAddr() {
		copied := reflect.New(v.Type()).Elem()
		copied.Set(v)
		v = copied
	}
	for _, f := range reflect.VisibleFields(v.Type()) {
		// The fields of an embedded struct come next. A copy of it could include a lock.
		if !f.Anonymous || f.Type.Kind() == reflect.Struct || !f.Type.Implements(reflect.TypeFor[KV]()) {
			continue
		}
		if field, err := v.FieldByIndexErr(f.Index); err == nil && !field.IsZero() {
			return reflect.NewAt(f.Type, field.Addr().UnsafePointer()).Elem().Interface().(KV) // the field may be unexported
		}
	}
	return nil
}

// sameStore is like a == b, which would panic for a struct with a func or a slice. Two such stores
// are the same if one interface value is a copy of the other.
func sameStore(a, b KV) bool {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	return x == y || (x.Comparable() && a == b)
}
