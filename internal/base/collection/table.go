package collection

import "hash/maphash"

const (
	chunkRows   = 1 << 10
	tableShards = 64
)

// Table maps integer keys to values, and numbers its rows from 0 to Len()-1. It is for millions of
// small values: a row takes 5 to 11 bytes besides its key and value, the table shrinks with its
// contents, and no call copies more than a small part of it. If V has no pointers, the garbage
// collector does not look at the rows.
//
// The order of the rows depends only on the calls. The zero value is an empty table.
type Table[K ~int64, V any] struct {
	chunks [][]tableRow[K, V]
	rows   int
	seed   maphash.Seed // callers may choose the keys
	shards [tableShards]tableShard
}

type tableRow[K, V any] struct {
	key   K
	value V
}

// tableShard is a hash table with linear probing. A slot holds 1 + the number of a row, or 0.
type tableShard struct {
	slots []uint32 // the length is a power of two
	used  int
}

// Len returns the number of rows.
func (t *Table[K, V]) Len() int { return t.rows }

func (t *Table[K, V]) row(i int) *tableRow[K, V] { return &t.chunks[i/chunkRows][i%chunkRows] }

// At returns row i. The pointer is valid until the table changes.
func (t *Table[K, V]) At(i int) (K, *V) {
	r := t.row(i)
	return r.key, &r.value
}

// home returns the shard of a key, and the slot at which the search for the key begins.
func (t *Table[K, V]) home(key K) (*tableShard, int) {
	hash := maphash.Comparable(t.seed, key)
	s := &t.shards[hash%tableShards]
	return s, int(hash>>33) & (len(s.slots) - 1)
}

// slot returns the slot that refers to key, or the free one that would. at is negative if the shard
// has no slots.
func (t *Table[K, V]) slot(key K) (s *tableShard, at int) {
	if s, at = t.home(key); len(s.slots) == 0 {
		return s, -1
	}
	for s.slots[at] != 0 && t.row(int(s.slots[at]-1)).key != key {
		at = (at + 1) & (len(s.slots) - 1)
	}
	return s, at
}

// Find returns the number of the row with this key.
func (t *Table[K, V]) Find(key K) (i int, ok bool) {
	if t.rows == 0 {
		return 0, false
	}
	s, at := t.slot(key)
	if at < 0 || s.slots[at] == 0 {
		return 0, false
	}
	return int(s.slots[at] - 1), true
}

// Set stores a value, and returns the number of its row. A new key gets the last row.
func (t *Table[K, V]) Set(key K, value V) int {
	if t.chunks == nil {
		t.seed, t.chunks = maphash.MakeSeed(), [][]tableRow[K, V]{nil} // the first chunk grows with its rows
	}
	s, at := t.slot(key)
	if at >= 0 && s.slots[at] != 0 {
		i := int(s.slots[at] - 1)
		t.row(i).value = value
		return i
	}
	if 4*s.used >= 3*len(s.slots) {
		t.resize(s, max(8, 2*len(s.slots)))
		_, at = t.slot(key)
	}
	c := t.rows / chunkRows
	if c == len(t.chunks) {
		t.chunks = append(t.chunks, make([]tableRow[K, V], 0, chunkRows))
	}
	t.chunks[c] = append(t.chunks[c], tableRow[K, V]{key, value})
	t.rows++
	s.slots[at], s.used = uint32(t.rows), s.used+1
	return t.rows - 1
}

func (t *Table[K, V]) resize(s *tableShard, n int) {
	old := s.slots
	s.slots = make([]uint32, n)
	for _, ref := range old {
		if ref == 0 {
			continue
		}
		_, at := t.home(t.row(int(ref - 1)).key)
		for s.slots[at] != 0 {
			at = (at + 1) & (n - 1)
		}
		s.slots[at] = ref
	}
}

// Swap exchanges two rows.
func (t *Table[K, V]) Swap(i, j int) {
	a, b := t.row(i), t.row(j)
	sa, atA := t.slot(a.key)
	sb, atB := t.slot(b.key)
	sa.slots[atA], sb.slots[atB] = uint32(j+1), uint32(i+1)
	*a, *b = *b, *a
}

// Remove removes row i. The last row takes its place.
func (t *Table[K, V]) Remove(i int) {
	last := t.rows - 1
	if i != last {
		t.Swap(i, last)
	}
	t.unlink(t.slot(t.row(last).key))
	*t.row(last) = tableRow[K, V]{}
	c := last / chunkRows
	t.chunks[c], t.rows = t.chunks[c][:last%chunkRows], last
	if c+2 < len(t.chunks) { // one empty chunk stays, so that a table of a steady size does not allocate
		t.chunks[c+2] = nil
		t.chunks = t.chunks[:c+2]
	}
}

// unlink frees a slot, and moves up the later slots whose search would otherwise end there.
func (t *Table[K, V]) unlink(s *tableShard, free int) {
	mask := len(s.slots) - 1
	for at := (free + 1) & mask; s.slots[at] != 0; at = (at + 1) & mask {
		if _, home := t.home(t.row(int(s.slots[at] - 1)).key); (at-home)&mask >= (at-free)&mask {
			s.slots[free], free = s.slots[at], at
		}
	}
	s.slots[free] = 0
	s.used--
	if len(s.slots) > small && len(s.slots) > slack*s.used {
		t.resize(s, len(s.slots)/2)
	}
}
