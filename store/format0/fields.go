package format0

import (
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// corrupt describes damage. Format 0 is final, so an unknown version or flag is damage too.
func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: data of format 0: %s", kv.ErrCorrupt, fmt.Sprintf(format, args...))
}

// fields reads the fields of a row. After the end of the row, it returns zeros and sets short.
type fields struct {
	b     []byte
	short bool
}

func (f *fields) take(n int) []byte {
	if len(f.b) < n {
		f.b, f.short = nil, true
		return make([]byte, n)
	}
	out := f.b[:n]
	f.b = f.b[n:]
	return out
}

func (f *fields) byte() byte { return f.take(1)[0] }

func (f *fields) uvarint() uint64 {
	u, n := binary.Uvarint(f.b)
	if n <= 0 {
		f.b, f.short = nil, true
		return 0
	}
	f.b = f.b[n:]
	return u
}

// done reports whether the fields that were read make up the whole row.
func (f *fields) done() bool { return !f.short && len(f.b) == 0 }
