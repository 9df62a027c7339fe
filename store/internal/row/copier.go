package row

import "strings"

// These are the most bytes that neighbouring keys, or values, share. Whoever keeps one of them
// keeps its whole block.
const (
	keyBlockBytes   = 512
	valueBlockBytes = 1 << 10
)

// Copier copies the keys and values of a page into shared blocks, because allocating each would
// take most of a scan's time. The argument left says about how many are still to come, including
// the present one.
type Copier struct {
	keys   strings.Builder
	values []byte
}

// Key returns a copy of key.
func (c *Copier) Key(key []byte, left int) string {
	if c.keys.Cap()-c.keys.Len() < len(key) {
		c.keys.Reset()
		c.keys.Grow(max(len(key), min(keyBlockBytes, len(key)*left)))
	}
	c.keys.Write(key)
	return c.keys.String()[c.keys.Len()-len(key):]
}

// Value returns a copy of value that is not nil. It has no spare capacity in its block, so an
// append cannot reach the next one.
func (c *Copier) Value(value []byte, left int) []byte {
	if len(value) == 0 || len(value) > valueBlockBytes/4 {
		return Clone(value)
	}
	if cap(c.values)-len(c.values) < len(value) {
		c.values = make([]byte, 0, min(valueBlockBytes, len(value)*left))
	}
	from := len(c.values)
	c.values = append(c.values, value...)
	return c.values[from:len(c.values):len(c.values)]
}
