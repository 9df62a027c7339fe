package index

import (
	"context"

	"github.com/replkv/replkv/store/internal/row"
)

// This file serves the tests of package store, which drive an index by applying log entries. Other
// code must not use it.

// TestHooks lets a test inspect an index, and run single steps of its background work.
type TestHooks struct{ x *Index }

// TestHooks returns the hooks of x.
func (x *Index) TestHooks() TestHooks { return TestHooks{x} }

// TestStats describes an index at one moment.
type TestStats struct {
	Keys, Waiting                     int // the keys in memory, and those of them whose index rows have not been written
	Rotations                         int // how often the cache has evicted a generation of keys
	YoungBytes, AllocatedBytes        int // the cache's bytes in its young generation, and outside the Go heap
	CacheBytes, GapBytes, FilterBytes int // how MemoryLimit is divided
	Ranges                            int // whose order is cached
	Gaps, SurveyedKeys, DigestBytes   int
	Replay                            int64 // the cost of recovering the index after a crash; see behind

	Segments    int
	SegmentFull bool   // the newest segment has reached its maximum size
	Edge        uint64 // the GC watermark: the last revision whose obsolete changes have been counted

	MemoryLimit, RowsPerStep, MergedKeys int // what is not lent of sizes.memory, sizes.rowsPerWrite and sizes.maxKeysFromMemory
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
		MemoryLimit: x.sizes.memory - m.lent, RowsPerStep: x.sizes.rowsPerWrite, MergedKeys: x.sizes.maxKeysFromMemory,
		ReplayAllowed: replayAllowed, ReplayPerRow: replayPerRow, SpareSmallFiles: toleratedSmallFiles,
	}
	s.Ranges = m.young.ranges.len() + m.old.ranges.len()
	for _, b := range m.allocated {
		s.AllocatedBytes += len(b)
	}
	m.gaps.tree.each(func(*gap) { s.Gaps++ })
	return s
}

// Visits returns how many Pebble rows have been stepped over or looked up, by reads and by the
// application of log entries.
func (h TestHooks) Visits() int64 { return h.x.visits.Load() }

// OpenViews returns the number of open read views that have no Pebble snapshot.
func (h TestHooks) OpenViews() int {
	h.x.views.Lock()
	defer h.x.views.Unlock()
	return len(h.x.views.open)
}

// FirstGap returns the first cached empty key range that overlaps s, or an empty span.
func (h TestHooks) FirstGap(s row.Span) row.Span {
	h.x.mu.RLock()
	defer h.x.mu.RUnlock()
	g, _ := h.x.mu.gaps.first(s, false)
	return g.Span
}

// Slack returns a pointer to the number of bytes of garbage that is always tolerated, so that a
// test can change it.
func (h TestHooks) Slack() *int64 { return &h.x.sizes.slack }

// SetSegmentBytes sets the size at which a segment of the history ends, and a new one begins.
func (h TestHooks) SetSegmentBytes(n int) { h.x.sizes.segmentBytes = n }

// PretendFull makes the cache appear full, so that the next Write evicts the keys that have not
// been used recently.
func (h TestHooks) PretendFull() {
	h.x.mu.Lock()
	defer h.x.mu.Unlock()
	h.x.mu.young.bytes = h.x.mu.limit
}

// CacheRead caches a version as if a reader had loaded it from disk. rotations is
// TestStats.Rotations at the time when that read began.
func (h TestHooks) CacheRead(key string, v *row.Version, value []byte, rotations int) {
	h.x.read(key, v, value, rotations)
}

// BlockWalks keeps range scans from beginning until unblock is called.
func (h TestHooks) BlockWalks() (unblock func()) {
	h.x.writing.Lock()
	return h.x.writing.Unlock
}

// WritingRows reports whether a goroutine is writing index rows, or is waiting to.
func (h TestHooks) WritingRows() bool {
	if !h.x.writing.TryRLock() {
		return true
	}
	h.x.writing.RUnlock()
	return false
}

// Settle runs only the first step of Index.Remove, which counts the changes that compacting the
// history has made obsolete.
func (h TestHooks) Settle(ctx context.Context, compacted uint64) error {
	return h.x.settle(ctx, compacted)
}

// DropSegments runs only the step of Index.Remove that deletes the segments whose changes are all
// obsolete.
func (h TestHooks) DropSegments() (watermark uint64, err error) { return h.x.dropSegments() }

// SegmentRowForTest returns the stored encoding of a segment with these counters.
func SegmentRowForTest(changes, obsolete, bytes int, compacted bool) []byte {
	return (&segment{changes: changes, gone: obsolete, bytes: bytes, settled: compacted}).append(nil)
}

// RecodeSegmentForTest decodes the row of a segment, and encodes it again.
func RecodeSegmentForTest(first uint64, b []byte) ([]byte, error) {
	s, err := decodeSegment(first, b)
	if err != nil {
		return nil, err
	}
	return s.append(nil), nil
}

// TakeCacheOf makes the index use the cached keys of another index. tools/mutate uses it to inject
// that bug.
func (h TestHooks) TakeCacheOf(other *Index) { h.x.mu.memory = other.mu.memory }
