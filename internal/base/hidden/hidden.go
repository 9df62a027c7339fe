// Package hidden lets a public struct carry a field that only replkv's own packages can reach, so
// that the field does not become API.
package hidden

// Field holds a value. A struct embeds it under an alias that is not exported.
type Field[T any] struct{ value T }

//lint:ignore U1000 Of calls it, but staticcheck does not follow a generic interface
func (f *Field[T]) hidden() *T { return &f.value }

// Of returns the value in a struct that embeds a Field.
func Of[T any](holder interface{ hidden() *T }) *T { return holder.hidden() }
