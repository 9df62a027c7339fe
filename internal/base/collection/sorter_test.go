package collection

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

type memFile struct{ bytes.Buffer }

func (f *memFile) ReadAt(p []byte, at int64) (int, error) {
	return bytes.NewReader(f.Bytes()).ReadAt(p, at)
}

func testRow(i, valueBytes int) (key, value []byte) {
	return fmt.Appendf(nil, "%04d", i), bytes.Repeat([]byte{byte(i)}, i%50*valueBytes)
}

// fill adds rows in random order.
func fill(t *testing.T, s *Sorter, rows, valueBytes int) {
	t.Helper()
	for _, i := range rand.Perm(rows) {
		if err := s.Add(testRow(i, valueBytes)); err != nil || len(s.rows) > s.Memory/rowOverhead {
			t.Fatalf("%d rows in memory: %v", len(s.rows), err)
		}
	}
}

// read returns the number of rows. It checks them after Each has returned, because callers may keep
// them.
func read(t *testing.T, s *Sorter, valueBytes int) (int, error) {
	t.Helper()
	var got []row
	err := s.Each(func(key, value []byte) error {
		got = append(got, row{key, value})
		return nil
	})
	for i, r := range got {
		if key, value := testRow(i, valueBytes); err == nil && (!bytes.Equal(r.key, key) || !bytes.Equal(r.value, value)) {
			t.Fatalf("row %d has the key %s and %d bytes", i, r.key, len(r.value))
		}
	}
	return len(got), err
}

func TestSorter(t *testing.T) {
	for name, c := range map[string]struct{ rows, valueBytes, memory int }{
		"no rows":                  {0, 1, 4 << 10},
		"many runs":                {1000, 1, 4 << 10},
		"many blocks in a run":     {1000, 20, 256 << 10},
		"rows larger than a block": {50, blockBytes / 10, 256 << 10},
	} {
		var sizes []int
		for _, compress := range []bool{false, true} {
			f := new(memFile)
			s := &Sorter{File: f, Memory: c.memory, Compress: compress}
			fill(t, s, c.rows, c.valueBytes)
			for range 2 {
				if n, err := read(t, s, c.valueBytes); err != nil || n != c.rows {
					t.Errorf("%s: %d rows: %v", name, n, err)
				}
			}
			sizes = append(sizes, f.Len())
		}
		if sizes[1] > sizes[0]/2 {
			t.Errorf("%s: %d bytes are compressed to %d", name, sizes[0], sizes[1])
		}
	}
}

// TestSorterDamage changes each byte of the file, and cuts the file at each byte. Only a change to
// a byte without meaning, such as the time in gzip's header, may go unreported.
func TestSorterDamage(t *testing.T) {
	const rows = 8
	for _, compress := range []bool{false, true} {
		f := new(memFile)
		s := &Sorter{File: f, Memory: rows / 2 * rowOverhead, Compress: compress}
		fill(t, s, rows, 1)
		for at := range f.Len() {
			f.Bytes()[at] ^= 0xff
			if n, err := read(t, s, 1); err == nil && (n != rows || at == 0) {
				t.Errorf("damage at byte %d: %d rows, and no error", at, n)
			}
			f.Bytes()[at] ^= 0xff
		}
		for f.Len() > 0 {
			f.Truncate(f.Len() - 1)
			if _, err := read(t, s, 1); err == nil {
				t.Errorf("no error after a cut at byte %d", f.Len())
			}
		}
	}
}
