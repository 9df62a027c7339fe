package index

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// segment is a range of consecutive changes. It keeps count of them, so that it can be removed as a
// whole, without looking at individual changes, once no reader needs any of them.
//
// A put is needed until the next change to its key has been compacted, and a deletion until it has
// been compacted itself. Each segment therefore has a list of the changes that are no longer needed
// ("gone") once the segment is compacted. The segment is then settled: each change in its list is
// counted as gone in the segment that contains that change.
type segment struct {
	first   uint64 // first revision in the segment, which ends where the next one begins
	changes int    // number of changes
	gone    int    // number of changes that no reader needs
	bytes   int    // size of the changes when they were made
	settled bool   // whether the segment has been compacted and its list processed
	moved   bool   // whether its changes are in runs: in one, unless they are being merged
	changed bool   // whether its row still has to be written

	list []byte // the part of the list that has not been written yet
	// bits marks the revisions whose changes are gone. It exists only in memory. unknown is true if
	// bits is incomplete because some changes were already gone when the store was opened.
	bits    []uint64
	unknown bool

	// These exist only in memory, too. They bound the size of the changes that are gone.
	largest  int // size of the largest change, or 0 if it is not known
	measured measurement
}

// measurement is the size of the changes that were gone when a segment was last measured.
type measurement struct {
	gone  int
	bytes int64
}

// rowBytes is about how much a row adds to its key and value.
const rowBytes = 24

// add counts a change.
func (s *segment) add(bytes int) {
	if s.largest > 0 || s.changes == 0 {
		s.largest = max(s.largest, bytes)
	}
	s.bytes += bytes
	s.changes++
}

// size returns the size of the segment's rows, without compression.
func (s *segment) size() int64 { return int64(s.bytes) + rowBytes*int64(s.changes) }

// goneBytes returns the size of the changes that are gone. A list does not say how large its changes
// are. So likely assumes that those since the last measurement have the average size, and most that they
// have the largest.
func (s *segment) goneBytes() (likely, upperBound int64) {
	known, n := s.measured.bytes, int64(s.gone-s.measured.gone)
	if n == 0 {
		return known, known
	}
	likely = known + int64(float64(s.size()-known)*float64(n)/float64(s.changes-s.measured.gone))
	if s.largest == 0 {
		return likely, s.size()
	}
	return likely, max(likely, min(s.size(), known+n*int64(s.largest+rowBytes)))
}

// segments are sorted by revision. New changes are added to the last one.
type segments []segment

// at returns the position of the segment that contains rev.
func (l segments) at(rev uint64) int {
	i, found := slices.BinarySearchFunc(l, rev, func(s segment, rev uint64) int { return cmp.Compare(s.first, rev) })
	if !found && i > 0 {
		i--
	}
	return i
}

// count adds a new change to the last segment.
func (l segments) count(v *row.Version, bytes int) {
	s := &l[len(l)-1]
	s.changed = true
	s.add(bytes)
	if !v.Live() {
		s.list = binary.AppendVarint(s.list, int64(v.Mod-s.first))
	}
	if v.Prev != 0 && !v.First() { // the previous change is a put
		s.list = binary.AppendVarint(s.list, int64(v.Prev-s.first))
	}
}

// needed returns the number of changes that are not known to be gone. No more keys than that have rows.
func (l segments) needed() (n int) {
	for i := range l {
		n += l[i].changes - l[i].gone
	}
	return n
}

// ends reports whether a segment has reached its maximum size.
func (z *sizes) ends(s *segment) bool {
	return s.changes >= z.segmentChanges || s.bytes >= z.segmentBytes
}

// begin adds a new segment that starts at revision next.
func (l *segments) begin(next uint64) {
	if (*l)[len(*l)-1].first < next {
		*l = append(*l, segment{first: next, changed: true})
	}
}

// unsettled returns the first segment that has not been settled, even though a compaction up to c
// covers it completely.
func (l segments) unsettled(c uint64) (first uint64, ok bool) {
	for i := 0; i < len(l)-1 && l[i+1].first <= c+1; i++ {
		if !l[i].settled {
			return l[i].first, true
		}
	}
	return 0, false
}

// edge returns the last revision in the settled segments, or 0 if there are none.
func (l segments) edge() (edge uint64) {
	for i := 0; i < len(l)-1 && l[i].settled; i++ {
		edge = l[i+1].first - 1
	}
	return edge
}

// settle processes the sorted list of the segment whose first revision is first.
func (l segments) settle(first uint64, list []uint64, maxBits uint64) {
	s := &l[l.at(first)]
	s.settled, s.changed = true, true
	i := 0
	for _, rev := range list {
		for ; l[i+1].first <= rev; i++ {
		}
		t := &l[i]
		t.gone, t.changed = t.gone+1, true
		if span := l[i+1].first - t.first; t.bits == nil && !t.unknown {
			if t.unknown = span > maxBits; !t.unknown {
				t.bits = make([]uint64, span/64+1)
			}
		}
		if t.bits != nil {
			t.bits[(rev-t.first)/64] |= 1 << ((rev - t.first) % 64)
		}
	}
}

// hasGone reports whether a change at rev has been counted as gone. It is meaningless if s.unknown is true.
func (s *segment) hasGone(rev uint64) bool {
	return s.bits != nil && s.bits[(rev-s.first)/64]&(1<<((rev-s.first)%64)) != 0
}

// take returns copies of the segments whose rows or lists have to be written.
func (l segments) take() (out []segment) {
	for i := range l {
		if s := &l[i]; s.changed {
			out = append(out, *s)
			s.changed, s.list = false, nil
		}
	}
	return out
}

const (
	segmentVersion = 1
	segmentSettled = 1
	segmentMoved   = 2
)

// append appends the row of a segment:
//
//	version | flags | uvarint changes | uvarint gone | uvarint bytes
func (s *segment) append(dst []byte) []byte {
	dst = append(dst, segmentVersion, 0)
	if s.settled {
		dst[len(dst)-1] |= segmentSettled
	}
	if s.moved {
		dst[len(dst)-1] |= segmentMoved
	}
	for _, n := range [...]int{s.changes, s.gone, s.bytes} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

func decodeSegment(first uint64, b []byte) (segment, error) {
	v, rest, err := row.Decode("segment", b, segmentVersion, 4)
	if err != nil {
		return segment{}, err
	}
	moved := v[0] == segmentSettled|segmentMoved
	if len(rest) > 0 || v[0] > segmentSettled && !moved || max(v[1], v[3]) > 1<<62 || v[2] > v[1] {
		return segment{}, fmt.Errorf("%w: invalid segment row: flags %#x, %d of %d changes removed, %d trailing bytes", kv.ErrCorrupt, v[0], v[2], v[1], len(rest))
	}
	return segment{first: first, settled: v[0] != 0, moved: moved, changes: int(v[1]), gone: int(v[2]), bytes: int(v[3]), unknown: v[2] > 0 || moved}, nil
}

// write adds a segment's row and the new part of its list to b. indexed is the revision up to which
// changes have been counted. It makes the key of the new part unique.
func (s *segment) write(b *pebble.Batch, indexed uint64) error {
	if err := b.Set(row.NumberKey(row.SpaceSegment, s.first), s.append(nil), nil); err != nil || len(s.list) == 0 {
		return err
	}
	return b.Set(listKey(s.first, indexed), s.list, nil)
}

func listKey(first, indexed uint64) []byte {
	return binary.BigEndian.AppendUint64(row.NumberKey(row.SpaceList, first), indexed)
}

// readList returns a segment's list, sorted.
func readList(r pebble.Reader, first uint64) (list []uint64, err error) {
	for _, b := range row.All(r, row.NumberKey(row.SpaceList, first), row.NumberKey(row.SpaceList, first+1), &err) {
		if list, err = appendList(list, b, first); err != nil {
			return nil, err
		}
	}
	radixSort(list) // because settle, during which writers wait, is then much faster
	return list, err
}

// appendList decodes a part of the list of the segment that begins at first.
func appendList(list []uint64, b []byte, first uint64) ([]uint64, error) {
	for len(b) > 0 {
		d, n := binary.Varint(b)
		if n <= 0 {
			return nil, fmt.Errorf("%w: the segment's list is truncated", kv.ErrCorrupt)
		}
		list, b = append(list, first+uint64(d)), b[n:]
	}
	return list, nil
}

func loadSegments(r pebble.Reader) (l segments, err error) {
	lower, upper := row.SpaceBounds(row.SpaceSegment)
	for k, b := range row.All(r, lower, upper, &err) {
		first, _, err := row.SplitNumberKey(k)
		s, err2 := decodeSegment(first, b)
		if err = errors.Join(err, err2); err != nil {
			return nil, err
		}
		l = append(l, s)
	}
	if len(l) == 0 {
		l = segments{{first: 1, changed: true}}
	}
	return l, err
}

// join merges segment s into the one before it if both are small, because segments with only a few
// needed changes would otherwise keep accumulating. If some of their changes are gone, the merged
// segment must be very small, because rewrite will have to look up each of its changes.
func (z *sizes) join(before, s *segment) bool {
	changes, bytes, gone := before.changes+s.changes, before.bytes+s.bytes, before.gone+s.gone
	if before.moved || s.moved || changes > z.segmentChanges || bytes > z.segmentBytes || gone > 0 && changes > z.segmentChanges/16 {
		return false
	}
	before.absorb(s)
	return true
}

// absorb extends a settled segment by the next one.
func (s *segment) absorb(next *segment) {
	unsized := s.largest == 0 || next.largest == 0
	s.changes, s.bytes, s.gone, s.changed = s.changes+next.changes, s.bytes+next.bytes, s.gone+next.gone, true
	s.bits, s.unknown = nil, s.gone > 0 || s.moved
	if s.largest = max(s.largest, next.largest); unsized {
		s.largest = 0
	}
	s.measured = measurement{gone: s.measured.gone + next.measured.gone, bytes: s.measured.bytes + next.measured.bytes}
}
