package index

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/internal/row"
)

// TestMemory compares a memory with a map while keys are being written, deleted and dropped. The
// values vary in size.
func TestMemory(t *testing.T) {
	sweep.Heavy(t)
	const keys = 50
	rng := rand.New(rand.NewPCG(1, 1))
	m := newMemory(8 << 10)
	want := map[string]row.Change{}
	used := map[string]int{} // the rotation in which each key was last used
	for rev := uint64(1); rev < sweep.Size[uint64](5000, 20_000); rev++ {
		key := fmt.Sprint("k", rng.IntN(keys))
		before := want[key]
		c := row.Change{Key: key, Version: before.Next(rev, 0), Value: bytes.Repeat([]byte{byte(rev)}, rng.IntN(40))}
		if rng.IntN(5) > 0 {
			c.Version = before.Put(c.Version, uint64(rng.IntN(3)))
		}
		m.change(&c)
		want[key], used[key] = c, m.rotations

		if rng.IntN(20) == 0 {
			changed := map[string]bool{}
			for _, p := range m.changed {
				r := m.young.record(p)
				if r.flags()&recordChanged == 0 {
					continue
				}
				r.setFlags(r.flags() &^ recordChanged)
				if changed[string(r.key())] {
					t.Fatalf("revision %d: %s has two changed records", rev, r.key())
				}
				changed[string(r.key())] = true
			}
			if !changed[key] {
				t.Fatalf("revision %d: %s has no changed record", rev, key)
			}
			m.changed = m.changed[:0]
			m.tidy(math.MaxInt)
		}
		for key, c := range want {
			r := m.find([]byte(key))
			if r == nil {
				if used[key]+1 >= m.rotations {
					t.Fatalf("revision %d: %s is gone, used in rotation %d of %d", rev, key, used[key], m.rotations)
				}
				continue
			}
			v, err := r.version()
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(v.Marks, c.Marks) {
				t.Fatalf("revision %d: %s has marks %v, want %v", rev, key, v.Marks, c.Marks)
			}
			v.Marks, c.Marks = nil, nil
			if !reflect.DeepEqual(v, c.Version) || r.value() != nil && !bytes.Equal(r.value(), c.Value) {
				t.Fatalf("revision %d: %s is %+v with %x, want %+v with %x", rev, key, v, r.value(), c.Version, c.Value)
			}
		}
	}
	if m.rotations < 10 {
		t.Errorf("only %d rotations", m.rotations)
	}
}

// TestEqualHashes checks that keys with equal hashes do not hide each other.
func TestEqualHashes(t *testing.T) {
	m := newMemory(8 << 10)
	keys := []string{"a", "b", "c"}
	for i, key := range keys {
		hash, _, r := m.young.find(7, []byte(key))
		if r != nil {
			t.Fatalf("%s is there before it was added", key)
		}
		_, r = m.add(hash, []byte(key), 0, 0)
		r.write(uint64(i), nil, nil)
	}
	for i, key := range keys {
		if _, _, r := m.young.find(7, []byte(key)); r == nil || r.mod() != uint64(i) {
			t.Errorf("%s: %v", key, r)
		}
	}
}

// TestMemoryIsReturned checks that every block outside the Go heap is freed, even if the
// generations differ in size.
func TestMemoryIsReturned(t *testing.T) {
	sweep.Heavy(t)
	m := newMemory(16 * blockBytes)
	defer m.allocated.free()
	key := 0
	for _, blocks := range []int{40, 40, 20, 20, 40, 40} {
		for len(m.young.blocks) < blocks {
			key++
			m.change(&row.Change{Key: fmt.Sprint(key), Version: row.Version{Mod: 1, Create: 1, Number: 1}, Value: make([]byte, 4000)})
		}
		for _, p := range m.changed {
			r := m.young.record(p)
			r.setFlags(r.flags() &^ recordChanged)
		}
		m.changed = m.changed[:0]
		m.tidy(math.MaxInt)
	}
	if used := len(m.young.blocks) + len(m.old.blocks) + len(m.free); len(m.allocated) != used {
		t.Errorf("%d blocks are allocated, but only %d are in use", len(m.allocated), used)
	}
}

// TestLoadedValuesAreBounded adds large values without a chance to drop any, as load does after a crash.
func TestLoadedValuesAreBounded(t *testing.T) {
	m := newMemory(8 * blockBytes)
	defer m.allocated.free()
	for i := range 400 {
		m.change(&row.Change{Key: fmt.Sprint(i % 100), Version: row.Version{Mod: 1, Create: 1, Number: 1}, Value: make([]byte, 200_000+100*i)})
	}
	if m.young.bytes > m.limit*3/2 {
		t.Errorf("%d bytes, with a limit of %d", m.young.bytes, m.limit)
	}
}
