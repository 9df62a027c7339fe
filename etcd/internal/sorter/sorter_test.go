package sorter

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestSorter(t *testing.T) {
	const rows, memory = 1000, 4 << 10
	s, err := New(memory)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, i := range rand.Perm(rows) {
		if err := s.Add(fmt.Appendf(nil, "%04d", i), make([]byte, i%50)); err != nil || len(s.rows) > memory/rowOverhead {
			t.Fatalf("%d rows in memory: %v", len(s.rows), err)
		}
	}
	n := 0
	err = s.Each(func(key, value []byte) error {
		if string(key) != fmt.Sprintf("%04d", n) || len(value) != n%50 {
			t.Fatalf("row %d has the key %s and %d bytes", n, key, len(value))
		}
		n++
		return nil
	})
	if err != nil || n != rows {
		t.Errorf("%d rows: %v", n, err)
	}
	for _, at := range []int64{headerBytes, 0} {
		if _, err := s.file.WriteAt([]byte{0xff}, at); err != nil {
			t.Fatal(err)
		}
		if err := s.Each(func(_, _ []byte) error { return nil }); !errors.Is(err, errDamaged) {
			t.Errorf("damage at byte %d: %v", at, err)
		}
	}
}
