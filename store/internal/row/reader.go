package row

import (
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// Reader reads the fields of a row.
type Reader struct {
	Rest  []byte // what has not been read yet
	Short bool   // the row ended before all fields had been read
}

// Uvarint reads a number.
func (r *Reader) Uvarint() uint64 {
	u, n := binary.Uvarint(r.Rest)
	if n <= 0 {
		r.Rest, r.Short = nil, true
		return 0
	}
	r.Rest = r.Rest[n:]
	return u
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.Rest) == 0 {
		r.Short = true
		return 0
	}
	c := r.Rest[0]
	r.Rest = r.Rest[1:]
	return c
}

// Bytes reads a length and as many bytes, which alias Rest.
func (r *Reader) Bytes() []byte {
	n := r.Uvarint()
	if n > uint64(len(r.Rest)) {
		r.Rest, r.Short = nil, true
		return nil
	}
	v := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return v
}

// Decode decodes a row that begins with its version and n numbers, and returns the numbers and
// the rest of the row.
func Decode(what string, b []byte, version byte, n int) (numbers []uint64, rest []byte, err error) {
	r := Reader{Rest: b}
	if v := r.Byte(); v != version && !r.Short {
		return nil, nil, fmt.Errorf("%w: %s row has unknown version %d", kv.ErrFormatTooNew, what, v)
	}
	numbers = make([]uint64, n)
	for i := range numbers {
		numbers[i] = r.Uvarint()
	}
	if r.Short {
		return nil, nil, fmt.Errorf("%w: %s row is truncated", kv.ErrCorrupt, what)
	}
	return numbers, r.Rest, nil
}

// AppendBytes appends the length of b, and then b. Reader.Bytes reads them.
func AppendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}
