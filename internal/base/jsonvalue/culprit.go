package jsonvalue

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// maxExplained limits the path in an error, because each step decodes the rest of the value again.
const maxExplained = 16

// FailingField returns the path of the innermost field of type t into which raw cannot be decoded, or
// "" if no field is to blame. The path contains only names that t declares. The errors of package
// json can also contain parts of raw, such as a map's key.
func FailingField(raw []byte, t reflect.Type) string {
	return strings.TrimPrefix(failingPath(raw, t, maxExplained), ".")
}

func failingPath(raw []byte, t reflect.Type, steps int) string {
	f := factsOf(pointee(t))
	if steps == 0 || f.unmarshals {
		return ""
	}
	members := membersOf(raw)
	for _, element := range elementsOf(raw) {
		members[string(element)] = element
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		x := f.fieldFor(name)
		if x == nil || x.quoted {
			continue
		}
		if _, err := decode(members[name], x.Type); err != nil {
			return x.Name + failingPath(members[name], x.Type, steps-1)
		}
	}
	return ""
}
