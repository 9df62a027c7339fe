package index

import (
	"slices"
	"sort"
	"strings"

	"github.com/RaduBerinde/btreemap"

	"github.com/replkv/replkv/store/internal/row"
)

// This file keeps the order of the keys in ranges that have been scanned. fill.go adds such ranges,
// and cached_scan.go reads them.

// cachedRange is a range of user keys whose live keys all have records in memory.
//
// Invariant: keys lists exactly the live keys of the span, and no key in the span has been deleted
// after since.
type cachedRange struct {
	row.Span
	since uint64
	keys  []reference // sorted by key
}

// reference leads to a record, which a newer record of the same key may have replaced.
type reference struct {
	place
	generation uint32 // generation.number
}

const (
	// rangeKeys is the most keys that a new range has, because creating or deleting a key moves the
	// others. A range that grows to twice as many is dropped, so that one scan does not slow down a
	// later import.
	rangeKeys = 256
	// maxAbsorbed is how many ranges are removed for a new one while the index is locked.
	maxAbsorbed = 1024
	// spareRanges is by how many the ranges of a generation may outnumber the keys in memory.
	spareRanges = 4096
)

// size returns about how much memory c takes, with the space that the garbage collector needs.
func (c *cachedRange) size() int { return 2 * (112 + len(c.Lower) + len(c.Upper) + 12*cap(c.keys)) }

// rangeSet holds the ranges of a generation, which are dropped with it. They refer to no older
// generation. They do not overlap each other, but may overlap those of the other generation. The
// zero value is empty.
type rangeSet struct {
	tree    *btreemap.BTreeMap[string, *cachedRange] // by the user key at which they begin
	bytes   int
	charged int // the highest value of bytes so far; see memory.charge
}

func (s *rangeSet) len() int {
	if s.tree == nil {
		return 0
	}
	return s.tree.Len()
}

func (s *rangeSet) clear() { *s = rangeSet{charged: s.charged} }

func (s *rangeSet) insert(c *cachedRange) {
	if s.tree == nil {
		s.tree = btreemap.New[string, *cachedRange](16, strings.Compare)
	}
	s.tree.ReplaceOrInsert(c.Lower[1:], c)
	s.bytes += c.size()
}

func (s *rangeSet) remove(c *cachedRange) {
	s.tree.Delete(c.Lower[1:])
	s.bytes -= c.size()
}

// last returns the last range that begins within bound, or nil.
func (s *rangeSet) last(bound btreemap.UpperBound[string]) (found *cachedRange) {
	if s.tree == nil {
		return nil
	}
	s.tree.DescendFunc(bound, btreemap.Min[string](), func(_ string, c *cachedRange) bool {
		found = c
		return false
	})
	return found
}

// containing returns the range that contains a user key, or nil.
func (s *rangeSet) containing(key string) *cachedRange {
	if c := s.last(btreemap.LE(key)); c != nil && c.Has([]byte(key)) {
		return c
	}
	return nil
}

// atStart returns the range in which a scan of span begins, or nil.
func (s *rangeSet) atStart(span row.Span, reverse bool) *cachedRange {
	if !reverse {
		return s.containing(span.Lower[1:])
	}
	if c := s.last(upTo(span, btreemap.LT)); c != nil && c.Upper >= span.Upper {
		return c
	}
	return nil
}

// touching returns the last range that overlaps or adjoins span, or nil.
func (s *rangeSet) touching(span row.Span) *cachedRange {
	if c := s.last(upTo(span, btreemap.LE)); c != nil && c.Upper >= span.Lower {
		return c
	}
	return nil
}

// upTo returns the end of a span as a bound of the given kind.
func upTo(span row.Span, kind func(string) btreemap.UpperBound[string]) btreemap.UpperBound[string] {
	if span.Upper == row.AllKeys.Upper {
		return btreemap.Max[string]()
	}
	return kind(span.Upper[1:])
}

// refer returns a reference to the record at s.
func (m *memory) refer(s spot) reference {
	if s.old {
		return reference{s.place, m.old.number}
	}
	return reference{s.place, m.young.number}
}

func (m *memory) follow(ref reference) record {
	if ref.generation == m.young.number {
		return m.young.record(ref.place)
	}
	return m.old.record(ref.place)
}

// position returns how many keys of c come before a user key.
func (m *memory) position(c *cachedRange, key string) int {
	return sort.Search(len(c.keys), func(i int) bool { return string(m.follow(c.keys[i]).key()) >= key })
}

// below is like position, for a bound of a span.
func (m *memory) below(c *cachedRange, bound string) int {
	switch {
	case bound <= c.Lower:
		return 0
	case bound >= c.Upper:
		return len(c.keys)
	}
	return m.position(c, bound[1:])
}

// charge counts the growth of either generation's ranges towards young, because old is full.
func (m *memory) charge(s *rangeSet) {
	if s.bytes > s.charged {
		m.young.bytes += s.bytes - s.charged
		s.charged = s.bytes
	}
}

// addRange caches c, and merges it with the ranges that it touches. It does not keep c.keys. Unless
// c has been read again, it evicts no range, and leaves space for those that have.
func (m *memory) addRange(c cachedRange, again bool) {
	set := &m.young.ranges
	if slices.ContainsFunc(c.keys, func(ref reference) bool { return ref.generation != m.young.number }) {
		set = &m.old.ranges
	}
	// The ranges lie on the Go heap, and even a small store has any number of empty ones.
	freeBytes := max(m.limit/3, 2<<10)
	tooMany := set.len() > spareRanges+len(m.young.places)+len(m.old.places)
	if !again && (tooMany || set.bytes > freeBytes/4*3) {
		return
	}
	if tooMany || set.bytes > freeBytes {
		set.clear()
	}
	scanned := c.Span
	for range maxAbsorbed {
		other := set.touching(scanned)
		if other == nil {
			m.insertParts(set, c)
			return
		}
		set.remove(other)
		if other.Lower < scanned.Lower || other.Upper > scanned.Upper {
			c.keys = slices.Concat(other.keys[:m.below(other, scanned.Lower)], c.keys, other.keys[m.below(other, scanned.Upper):])
			c.Span = row.Span{Lower: min(c.Lower, other.Lower), Upper: max(c.Upper, other.Upper)}
			c.since = max(c.since, other.since)
		}
	}
}

// insertParts divides c evenly into ranges of at most rangeKeys keys, and inserts those.
func (m *memory) insertParts(set *rangeSet, c cachedRange) {
	for left := max(1, (len(c.keys)+rangeKeys-1)/rangeKeys); left > 0; left-- {
		n := len(c.keys) / left
		part := &cachedRange{Span: c.Span, since: c.since, keys: append([]reference(nil), c.keys[:n]...)}
		c.keys = c.keys[n:]
		if left > 1 {
			part.Upper = row.AllKeys.Lower + string(m.follow(c.keys[0]).key())
			c.Lower = part.Upper
		}
		set.insert(part)
	}
	m.charge(set)
}

// inRange reports whether a cached range contains key.
func (m *memory) inRange(key string) bool {
	return m.young.ranges.containing(key) != nil || m.old.ranges.containing(key) != nil
}

// reorder records that a change has created or deleted the key whose record is at p in young.
func (m *memory) reorder(set *rangeSet, change *row.Change, p place) {
	c := set.containing(change.Key)
	if c == nil {
		return
	}
	if len(c.keys) >= 2*rangeKeys {
		set.remove(c)
		return
	}
	at := m.position(c, change.Key)
	if at < len(c.keys) && string(m.follow(c.keys[at]).key()) == change.Key {
		c.keys = slices.Delete(c.keys, at, at+1)
		c.since = change.Mod
	}
	if change.Live() {
		set.bytes -= c.size()
		c.keys = slices.Insert(c.keys, at, reference{p, m.young.number})
		set.bytes += c.size()
		m.charge(set)
	}
}

// DropRanges forgets the order of all keys.
func (x *Index) DropRanges() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.young.ranges.clear()
	x.mu.old.ranges.clear()
}
