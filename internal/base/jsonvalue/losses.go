package jsonvalue

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// The problems of a part, as they follow its name.
const (
	isHidden       = `is hidden by another field with its name; rename it, or tag it with json:"-"`
	isBesideMethod = `is hidden by the marshaler or unmarshaler of the embedded field %s; give that field a name, or tag this one with json:"-"`
	isInvisible    = "has the type %v, whose data JSON cannot see; give that type a marshaler and an unmarshaler (and use a pointer if they need one), use another type, or set a Codec"
	isRounded      = "has an integer beyond 2^53 in an interface, which JSON would round; use a concrete type or a string"
	isUndecodable  = "could not be decoded into its type; use a concrete type that can, a string or json.RawMessage, or set a Codec (for a protobuf oneof, that of package github.com/replkv/replkv/protocodec): %w"
	needsPointer   = "has the type %v, whose marshaler JSON calls only through a pointer; use a pointer, or give that method a value receiver, which a map's key needs"
)

// undecided is the result of findLoss for a value that must be decoded first.
var undecided = &loss{}

// checkParts decodes raw, the encoding of v, only if the types of v's parts do not show what that would give.
func checkParts(raw []byte, v reflect.Value) *loss {
	if l := findLoss(part{Value: v}); l != undecided {
		return l
	}
	back, err := decode(raw, v.Type())
	if err != nil {
		return lost(isUndecodable, err).below("%s", FailingField(raw, v.Type()))
	}
	return findLoss(part{Value: v, back: back, decoded: true})
}

// findLoss returns the first part of p that JSON would lose, or nil. A part is not lost if the decoded
// copy has it, because an unmarshaler may restore it, for example by compiling a pattern again.
func findLoss(p part) *loss {
	f := factsOf(p.Type())
	switch {
	case p.isHidden() && p.isGone():
		return lost(isHidden)
	case p.isHidden(), p.field == mapKey && p.Kind() == reflect.Interface, f.plain && !p.isInlined() && (!p.untyped || p.Type() == timeType):
		return nil
	case !p.untyped && p.isSkipped() && needsMarshaler(p.Value):
		return lost(needsPointer, p.Type())
	case f.needsDecoder && !p.decoded && !p.untyped && !p.isInlined() && !p.isNil():
		return undecided
	}
	marshaled := p.isMarshaled()
	if f.methodSource != nil && (marshaled || !(f.marshals || p.untyped)) {
		if l := lossBeside(p, f.methodSource); l != nil {
			return l
		}
	}
	switch {
	case marshaled && f.methodSource != nil && f.methodSource.IsExported():
		return sourceLoss(p, f.methodSource)
	case p.untyped && (isLargeInteger(p) || (marshaled && p.field != mapKey && hasLargeInteger(encoded(p.Value)))):
		return lost(isRounded)
	case marshaled && (p.untyped || f.unmarshals || bytes.Equal(encoded(p.Value), encoded(reflect.Zero(p.Type())))):
		return nil
	case p.lacksInvisibleData():
		return lost(isInvisible, p.Type())
	case marshaled: // its parts are the marshaler's business
		return nil
	case p.Kind() == reflect.Interface && p.back.IsValid() && encoded(p.back) != nil && findLoss(part{Value: p.back, untyped: true}) != nil:
		return nil // only an unmarshaler can have put such a value into the copy
	}
	return p.firstLoss(findLoss)
}

// sourceLoss checks the embedded field whose marshaler encodes a struct.
func sourceLoss(p part, source *field) *loss {
	p.back = source.in(p.back)
	p.Value = source.in(p.Value)
	if !p.IsValid() {
		return nil
	}
	if l := findLoss(p); l != nil {
		return l.below(".%s", source.Name)
	}
	return nil
}

// lossBeside checks the other fields of a struct that gets a method from an embedded field. Such a method
// knows no other field.
func lossBeside(p part, source *field) *loss {
	return p.firstLoss(func(other part) *loss {
		n := min(len(source.Index), len(other.field.Index))
		if slices.Equal(other.field.Index[:n], source.Index[:n]) || !other.isGone() {
			return nil
		}
		return lost(isBesideMethod, source.Name)
	})
}

// lacksInvisibleData reports whether p has data that JSON cannot see, and its copy has none.
func (p part) lacksInvisibleData() bool {
	hasData := func(v reflect.Value) bool {
		return v.IsValid() && slices.ContainsFunc(factsOf(v.Type()).invisible, func(i int) bool { return !isEmpty(v.Field(i)) })
	}
	return p.Kind() == reflect.Struct && hasData(p.Value) && !hasData(p.back)
}

// maxExact is the end of the integers that a float64 has without a gap.
const maxExact = 1 << 53

func isLargeInteger(p part) bool {
	switch {
	case p.field != nil && p.field.quoted:
		return false
	case p.CanInt():
		return p.Int() > maxExact || p.Int() < -maxExact
	case p.CanUint():
		return p.Uint() > maxExact
	}
	return p.Type() == reflect.TypeFor[json.Number]() && isLargeNumber(p.String())
}

// isLargeNumber is also true for a number that no float64 comes close to, which the decoder refuses.
func isLargeNumber(text string) bool {
	if strings.ContainsAny(text, ".eE") {
		_, err := strconv.ParseFloat(text, 64)
		return err != nil
	}
	n, _ := strconv.ParseInt(text, 10, 64) // the nearest int64 if it is out of range
	return n > maxExact || n < -maxExact
}

func hasLargeInteger(raw []byte) bool {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	for {
		token, err := d.Token()
		if n, ok := token.(json.Number); err != nil || (ok && isLargeNumber(string(n))) {
			return err == nil
		}
	}
}
