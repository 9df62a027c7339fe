package index

import (
	"context"

	"github.com/replkv/replkv/store/internal/row"
)

// This file serves the tests of package store, which drive an index through apply. Other code must not use it.

// TestHooks lets a test look into an index, and take single steps.
type TestHooks struct{ x *Index }

// TestHooks returns the hooks of x.
func (x *Index) TestHooks() TestHooks { return TestHooks{x} }

// TestStats describes an index at one moment.
type TestStats struct {
	Keys, Waiting                     int // keys in memory, and those whose rows have not been written
	Rotations                         int // how often the memory has dropped keys
	YoungBytes, AllocatedBytes        int // in the young generation, and outside the Go heap
	CacheBytes, GapBytes, FilterBytes int // the shares of MemoryLimit
	Gaps, SurveyedKeys, DigestBytes   int
	Replay                            int64 // the cost of a start after a crash; see behind

	Segments    int
	SegmentFull bool   // the newest segment has reached its maximum size
	Edge        uint64 // the last revision that is settled

	MemoryLimit, RowsPerStep, MergedKeys int // sizes.memory, sizes.changed and sizes.merged
	ReplayAllowed, ReplayPerRow          int64
	SpareSmallFiles                      int
}

// Stats returns the current numbers.
func (h TestHooks) Stats() TestStats {
	x, m := h.x, &h.x.mu
	x.digests.mu.Lock()
	digestBytes := x.digests.bytes
	x.digests.mu.Unlock()
	m.RLock()
	defer m.RUnlock()
	s := TestStats{
		Keys: len(m.young.places) + len(m.old.places), Waiting: len(m.changed), Rotations: m.rotations,
		YoungBytes: m.young.bytes, CacheBytes: 2 * m.limit, GapBytes: m.gaps.bytes, FilterBytes: m.census.filter.size(),
		SurveyedKeys: m.census.rows, DigestBytes: digestBytes, Replay: m.replay,
		Segments: len(m.segments), SegmentFull: x.sizes.ends(&m.segments[len(m.segments)-1]), Edge: m.segments.edge(),
		MemoryLimit: x.sizes.memory, RowsPerStep: x.sizes.changed, MergedKeys: x.sizes.merged,
		ReplayAllowed: replayAllowed, ReplayPerRow: replayPerRow, SpareSmallFiles: spareSmallFiles,
	}
	for _, b := range m.allocated {
		s.AllocatedBytes += len(b)
	}
	m.gaps.tree.each(func(*gap) { s.Gaps++ })
	return s
}

// Visits returns how many rows reads and apply have stepped over or looked up.
func (h TestHooks) Visits() int64 { return h.x.visits.Load() }

// OpenViews returns the number of open views that have no snapshot.
func (h TestHooks) OpenViews() int {
	h.x.views.Lock()
	defer h.x.views.Unlock()
	return len(h.x.views.open)
}

// FirstGap returns the first gap that overlaps s, or an empty span.
func (h TestHooks) FirstGap(s row.Span) row.Span {
	h.x.mu.RLock()
	defer h.x.mu.RUnlock()
	g, _ := h.x.mu.gaps.first(s, false)
	return g.Span
}

// Slack points to the amount of garbage that is not worth a collection.
func (h TestHooks) Slack() *int64 { return &h.x.sizes.slack }

// SetSegmentBytes sets the size at which a segment ends.
func (h TestHooks) SetSegmentBytes(n int) { h.x.sizes.segmentBytes = n }

// PretendFull makes the next Write drop the keys that have not been used recently.
func (h TestHooks) PretendFull() {
	h.x.mu.Lock()
	defer h.x.mu.Unlock()
	h.x.mu.young.bytes = h.x.mu.limit
}

// TakeCacheOf makes the index use the cached keys of another one. tools/mutate plants this fault.
func (h TestHooks) TakeCacheOf(other *Index) { h.x.mu.memory = other.mu.memory }

// CacheRead caches a version for a reader that began when Stats reported the given rotations.
func (h TestHooks) CacheRead(key string, v *row.Version, value []byte, rotations int) {
	h.x.read(key, v, value, rotations)
}

// BlockWalks keeps walks from beginning until unblock is called.
func (h TestHooks) BlockWalks() (unblock func()) {
	h.x.writing.Lock()
	return h.x.writing.Unlock
}

// WritingRows reports whether a goroutine is writing rows, or is waiting to.
func (h TestHooks) WritingRows() bool {
	if !h.x.writing.TryRLock() {
		return true
	}
	h.x.writing.RUnlock()
	return false
}

// Settle takes only that step of Remove which settles segments.
func (h TestHooks) Settle(ctx context.Context, compacted uint64) error {
	return h.x.settle(ctx, compacted)
}

// DropSegments takes only that step of Remove which drops settled segments.
func (h TestHooks) DropSegments() (edge uint64, err error) { return h.x.dropSegments() }

// SegmentRowForTest returns the row of a segment.
func SegmentRowForTest(changes, gone, bytes int, settled bool) []byte {
	return (&segment{changes: changes, gone: gone, bytes: bytes, settled: settled}).append(nil)
}

// RecodeSegmentForTest decodes the row of a segment, and encodes it again.
func RecodeSegmentForTest(first uint64, b []byte) ([]byte, error) {
	s, err := decodeSegment(first, b)
	if err != nil {
		return nil, err
	}
	return s.append(nil), nil
}
