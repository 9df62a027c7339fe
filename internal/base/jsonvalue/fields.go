package jsonvalue

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
)

// This file knows which fields of a struct package json encodes.

// field is a field of a struct, or of a struct that it embeds. Its Index begins at the outer struct,
// and its Name has the names of the embedded structs before it.
type field struct {
	reflect.StructField
	key        string // its name in JSON; "" for an embedded struct that adds no field
	tagged     bool   // key comes from the tag
	omitZero   bool
	omitEmpty  bool
	quoted     bool // it has the option "string"
	hidden     bool // another field has its key, so JSON leaves it out
	unsettable bool // the decoder would have to set an unexported pointer
}

func fieldsOf(t reflect.Type) []field {
	fields := appendFields(nil, field{}, []reflect.Type{t})
	for i, f := range fields {
		for j, other := range fields {
			if i != j && other.hides(f) {
				fields[i].hidden = true
			}
		}
	}
	return fields
}

// hides follows package json: the shallowest field wins, then the one with a tag. After a tie, no field does.
func (f field) hides(other field) bool {
	if f.key == "" || f.key != other.key {
		return false
	}
	return len(f.Index) < len(other.Index) || (len(f.Index) == len(other.Index) && (f.tagged || !other.tagged))
}

// appendFields appends the fields of the last of the structs, which is embedded as parent.
func appendFields(fields []field, parent field, structs []reflect.Type) []field {
	for declared := range structs[len(structs)-1].Fields() {
		f, inner := newField(parent, declared), pointee(declared.Type)
		embedsStruct := f.Anonymous && inner.Kind() == reflect.Struct
		switch {
		case isIgnored(declared) || (!f.IsExported() && !embedsStruct):
		case !embedsStruct || f.tagged:
			fields = append(fields, f)
		case slices.Contains(structs, inner): // the outer copies of its fields hide them
			f.key = ""
			f.hidden = true
			fields = append(fields, f)
		default:
			before := len(fields)
			fields = appendFields(fields, f, append(structs, inner))
			if len(fields) == before && (f.IsExported() || methodsOf(inner).marshals) {
				f.key = "" // it has no field that JSON can see, so only its own data is of interest
				fields = append(fields, f)
			}
		}
	}
	return fields
}

func newField(parent field, declared reflect.StructField) field {
	name, rest, _ := strings.Cut(declared.Tag.Get("json"), ",")
	options := strings.Split(rest, ",")
	f := field{
		StructField: declared,
		key:         cmp.Or(name, declared.Name),
		tagged:      name != "",
		omitZero:    slices.Contains(options, "omitzero"),
		omitEmpty:   slices.Contains(options, "omitempty"),
		quoted:      slices.Contains(options, "string"),
		unsettable:  parent.unsettable || (!declared.IsExported() && declared.Type.Kind() == reflect.Pointer),
	}
	f.Index = slices.Concat(parent.Index, declared.Index)
	f.Name = parent.Name + "." + declared.Name
	return f
}

// isIgnored reports whether the program does not expect a field to be stored, whatever its name.
func isIgnored(f reflect.StructField) bool {
	t := pointee(f.Type)
	return f.Tag.Get("json") == "-" || (t.PkgPath() == "sync" && t.Name() != "Map")
}

// invisibleFields returns facts.invisible. A message of package protobuf has unexported state even if
// it is empty, but tags each field that holds data.
func invisibleFields(t reflect.Type, hasVisible bool) (indexes []int) {
	isMessage := t.NumField() > 0 && t.Field(0).Type.Name() == "MessageState"
	for f := range t.Fields() {
		ofMessage := f.Tag.Get("protobuf") != "" || f.Tag.Get("protobuf_oneof") != ""
		if !f.IsExported() && !isIgnored(f) && (ofMessage || (!hasVisible && !isMessage)) {
			indexes = append(indexes, f.Index[0])
		}
	}
	return indexes
}

// omits reports whether an option of the field makes JSON leave out its value v.
func (f field) omits(v reflect.Value) bool {
	if f.omitEmpty && v.Kind() != reflect.Struct && v.Kind() != reflect.Array && isEmpty(v) {
		return true
	}
	if !f.omitZero || v.IsZero() || !v.CanInterface() {
		return f.omitZero && v.IsZero()
	}
	if v.Kind() != reflect.Pointer {
		v = pointerTo(v)
	}
	optional, ok := v.Interface().(interface{ IsZero() bool })
	return ok && optional.IsZero()
}

// isEmpty is like IsZero, but also true for a map or a slice without elements.
func isEmpty(v reflect.Value) bool {
	return v.IsZero() || ((v.Kind() == reflect.Map || v.Kind() == reflect.Slice) && v.Len() == 0)
}

func pointee(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}
