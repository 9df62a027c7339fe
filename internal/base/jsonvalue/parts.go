package jsonvalue

import (
	"fmt"
	"reflect"
	"strings"
)

// part is a value, or something that it contains.
type part struct {
	reflect.Value
	// back is the same part of a decoded copy. It is the zero Value if the copy lacks the part, or if
	// there is no copy.
	back    reflect.Value
	decoded bool   // there is a copy
	untyped bool   // it is in an interface, so the decoder does not know its type
	field   *field // that holds the part, perhaps through a pointer; may be nil
}

// mapKey is the field of a map's key, which JSON writes as a string.
var mapKey = &field{key: "key", quoted: true}

// loss is a part that JSON would not bring back.
type loss struct {
	path    string // in the syntax of Go
	problem error
}

func lost(problem string, args ...any) *loss { return &loss{problem: fmt.Errorf(problem, args...)} }

func (l *loss) Error() string {
	if l.path == "" {
		return "the value " + l.problem.Error()
	}
	return fmt.Sprintf("field %s %v", strings.TrimPrefix(l.path, "."), l.problem)
}

func (l *loss) Unwrap() error { return l.problem }

// below puts a step before the path, and limits the path's length.
func (l *loss) below(step string, args ...any) *loss {
	if l != undecided {
		l.path = fmt.Sprintf("%.200s", fmt.Sprintf(step, args...)+l.path)
	}
	return l
}

// firstLoss calls find for each part of p that JSON may write, until it returns a loss.
func (p part) firstLoss(find func(part) *loss) *loss {
	inner := part{decoded: p.decoded, untyped: p.untyped}
	switch p.Kind() {
	case reflect.Pointer:
		if !p.IsNil() {
			p.Value = p.Elem()
			p.back = reflect.Indirect(p.back)
			return find(p)
		}
	case reflect.Interface:
		if !p.IsNil() {
			return find(part{Value: p.Elem(), untyped: true})
		}
	case reflect.Struct:
		for _, f := range factsOf(p.Type()).fields {
			inner.field = f
			inner.Value = f.in(p.Value)
			inner.back = f.in(p.back)
			if !inner.IsValid() || f.omits(inner.Value) {
				continue
			}
			if l := find(inner); l != nil {
				return l.below("%s", f.Name)
			}
		}
	case reflect.Map:
		for entries := p.MapRange(); entries.Next(); {
			key := entries.Key()
			inner.Value = entries.Value()
			if p.back.IsValid() {
				inner.back = p.back.MapIndex(key)
			}
			if l := find(inner); l != nil {
				return l.below("[%#v]", key)
			}
			if inner.back.IsValid() { // so the key has come back
				continue
			}
			if l := find(part{Value: key, decoded: true, untyped: p.untyped, field: mapKey}); l != nil {
				return l.below("[a key]")
			}
		}
	case reflect.Slice, reflect.Array:
		if elem := p.Type().Elem(); elem.Kind() == reflect.Uint8 && factsOf(elem).plain {
			return nil
		}
		for i := range p.Len() {
			inner.Value = p.Index(i)
			inner.back = reflect.Value{}
			if p.back.IsValid() && i < p.back.Len() {
				inner.back = p.back.Index(i)
			}
			if l := find(inner); l != nil {
				return l.below("[%d]", i)
			}
		}
	}
	return nil
}

// isHidden reports whether JSON leaves out p in favor of another field.
func (p part) isHidden() bool { return p.field != nil && p.field.hidden }

// isInlined reports whether p is an embedded struct without a key, whose methods JSON does not call.
func (p part) isInlined() bool { return p.field != nil && p.field.key == "" }

func (p part) isNil() bool {
	return (p.Kind() == reflect.Interface || p.Kind() == reflect.Pointer) && p.IsNil()
}

// isGone reports whether p holds data, and its copy does not.
func (p part) isGone() bool { return !isEmpty(p.Value) && isEmpty(p.back) }

// isEmpty is like IsZero, but also true for the zero Value, and for a map or a slice without elements.
func isEmpty(v reflect.Value) bool {
	return !v.IsValid() || v.IsZero() || ((v.Kind() == reflect.Map || v.Kind() == reflect.Slice) && v.Len() == 0)
}
