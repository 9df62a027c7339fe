package jsonvalue

import (
	"fmt"
	"reflect"
)

// maxExplained limits the path in an error, because each step encodes the rest of the value again.
const maxExplained = 16

// explainUndecodable names the innermost part of v that does not read back by itself. cause is the
// error for all of v.
func explainUndecodable(v reflect.Value, cause error) error {
	name, t := "the value", v.Type()
	var w walk
	w.visit = func(p part) bool {
		if len(w.path) > maxExplained || p.plain || p.isHidden() || p.isKey || !p.CanInterface() || readBack(p.Value).IsValid() {
			return false
		}
		name, t = w.name(), p.Type()
		return p.Kind() != reflect.Interface && !p.isMarshaled()
	}
	w.run(v)
	advice := "change that type"
	if t.Kind() == reflect.Interface {
		advice = "use a concrete type, a string or json.RawMessage (or, for a protobuf oneof, package github.com/replkv/replkv/protocodec)"
	}
	return fmt.Errorf("%s could not be decoded into its type %v; %s, or set a Codec: %w", name, t, advice, cause)
}
