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

func fieldsOf(t reflect.Type) []*field {
	fields := appendFields(nil, new(field), []reflect.Type{t})
	for _, f := range fields {
		f.hidden = f.hidden || slices.ContainsFunc(fields, f.isHiddenBy)
	}
	return fields
}

// isHiddenBy follows package json: the shallowest field wins, then the one with a tag. After a tie, no field does.
func (f *field) isHiddenBy(other *field) bool {
	if f == other || f.key == "" || f.key != other.key {
		return false
	}
	return len(other.Index) < len(f.Index) || (len(other.Index) == len(f.Index) && (other.tagged || !f.tagged))
}

// appendFields appends the fields of the last of the structs, which is embedded as parent.
func appendFields(fields []*field, parent *field, structs []reflect.Type) []*field {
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
			if len(fields) == before && (f.IsExported() || marshalerOf(reflect.PointerTo(inner)).Name != "") {
				f.key = "" // it has no field that JSON can see, so only its own data is of interest
				fields = append(fields, f)
			}
		}
	}
	return fields
}

func newField(parent *field, declared reflect.StructField) *field {
	name, rest, _ := strings.Cut(declared.Tag.Get("json"), ",")
	options := strings.Split(rest, ",")
	f := &field{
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
func isIgnored(f reflect.StructField) bool { return f.Tag.Get("json") == "-" || isSync(f) }

// isSync reports whether a field synchronizes goroutines, as a mutex does.
func isSync(f reflect.StructField) bool {
	t := pointee(f.Type)
	return t.PkgPath() == "sync" && t.Name() != "Map"
}

// invisibleFields returns facts.invisible. A message of package protobuf has unexported state even if
// it is empty, but tags each field that holds data.
func invisibleFields(t reflect.Type, fields []*field) (indexes []int) {
	hasVisible := slices.ContainsFunc(fields, func(f *field) bool { return f.key != "" })
	isMessage := t.NumField() > 0 && t.Field(0).Type.Name() == "MessageState"
	for f := range t.Fields() {
		ofMessage := f.Tag.Get("protobuf") != "" || f.Tag.Get("protobuf_oneof") != ""
		if !f.IsExported() && !isIgnored(f) && (ofMessage || (!hasVisible && !isMessage)) {
			indexes = append(indexes, f.Index[0])
		}
	}
	return indexes
}

// in returns the field of a struct, or the zero Value if that or an embedded pointer is missing.
func (f *field) in(v reflect.Value) reflect.Value {
	if v.IsValid() {
		v, _ = v.FieldByIndexErr(f.Index)
	}
	return v
}

// omits reports whether an option of the field makes JSON leave out its value v.
func (f *field) omits(v reflect.Value) bool {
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

func pointee(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer && t.Elem() != t {
		t = t.Elem()
	}
	return t
}
