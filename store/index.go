package store

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// index finds the newest version of each key. On disk, that version is a row in row.SpaceKey. Apply
// does not write these rows, because keys arrive in random order, and writing their rows one at a
// time would cost more than the rest of the write. Instead, the index remembers which keys have
// changed and writes their rows in sorted order, many at a time. After a crash, it finds these keys
// in row.SpaceChange.
//
// The index also caches values that have been read, and the versions of recently used keys, so that
// a write does not have to read the previous version from disk.
//
// Invariant: if a key is in memory, so is its newest version as of the newest committed batch.
// Otherwise, the key's row is up to date.
type index struct {
	eng   *engine.Engine
	db    *pebble.DB // eng.db
	sizes sizes
	full  func() // wakes the janitor, which calls write

	// writing is held while the rows of keys are being written or removed. A walk holds it for reading
	// while it begins, so that each changed key is either waiting in memory or has its row.
	writing  sync.RWMutex
	searched atomic.Int64 // what walks have spent on the waiting keys; see searchedTooLong
	visits   atomic.Int64 // rows that reads and apply have stepped over or looked up; tests count them

	views   views
	digests digests

	// indexed is the revision up to which the rows of all keys and segments have been written. It
	// changes only while writing is held.
	indexed atomic.Uint64
	swept   atomic.Int64 // revision up to which history has been removed

	// rows and values are buffers for takeRows.
	rows   []keyRow
	values []byte

	// Only the janitor uses these.
	cleared uint64 // up to this revision, no rows are left in row.SpaceDeleted and row.SpaceTime
	dropped int64  // size of the rows that it has deleted since its last flush

	mu struct {
		sync.RWMutex
		memory
		state    State // state as of the newest committed batch
		segments segments
		replay   int64 // what reading the changes after indexed would cost load; see behind
		gaps     gaps
		births   *births
		emptied  emptied
		census   census
	}
}

// keyRow is a row in row.SpaceKey.
type keyRow struct{ key, value []byte }

// sizes limits how much is kept in memory and how much work is done in one step. The limits may
// differ between members.
type sizes struct {
	memory int // bytes for both generations of the memory, the filters and the gaps
	// These are the most bytes for a filter, the gaps and the digests.
	filter, gaps, digests int
	// The others limit the work of one step, or of one read. That must not grow with the cache or the state.

	// most is how many changed keys may wait for their rows, because each walk searches all of them. changed is
	// how many rows are sorted and written in one step, and the fewest keys that are worth a survey.
	changed, most int
	merged        int // how many of these keys a walk takes from memory, instead of writing their rows
	gap           int // how many steps a gap must save
	digest        int // how many changes make a digest
	// A segment ends when it reaches this number of changes or bytes. Segments are removed as a whole,
	// so if they were larger, space would be freed later. If they were smaller, the overhead would be
	// higher, because each segment has a row and a list.
	segmentChanges, segmentBytes int
	// slack is how much garbage is not worth a flush and a compaction, however small the state is. See
	// newCollector.
	slack int64
	// step is how many rows are written or removed at a time, so that other writers do not have to
	// wait for long.
	step int
}

func (o *Options) sizes() sizes {
	if o.SmallPieces {
		return sizes{memory: 8 << 10, filter: 64, gaps: 1 << 10, digests: 4 << 10, changed: 7, most: 14, merged: 3, gap: 2, digest: 8,
			segmentChanges: 5, segmentBytes: 1000, step: 2}
	}
	cache := int(o.CacheBytes)
	z := sizes{filter: cache / 8, gaps: gapBytes(cache), digests: min(cache/16, 32<<20), changed: 4 << 10, most: 128 << 10,
		merged: 256, gap: 32, digest: 2 << 10, segmentChanges: 64 << 10, segmentBytes: 64 << 20, slack: 4 << 20, step: 256}
	z.memory = cache/4*3 - z.digests
	return z
}

func newIndex(e *engine.Engine, o Options, full func()) *index {
	x := &index{eng: e, db: e.DB, sizes: o.sizes(), full: full}
	x.mu.memory, x.mu.gaps.limit, x.mu.births = newMemory(x.sizes.memory/2), x.sizes.gaps, new(births)
	x.digests.building = wait.NewLock()
	runtime.AddCleanup(x, blocks.free, x.mu.allocated) // runs once x is unreachable, so no method of x can still be using the blocks
	return x
}

// newest returns the newest committed version of key.
func (x *index) newest(key []byte) (row.Version, error) {
	x.mu.RLock()
	if r := x.mu.find(key); r != nil {
		defer x.mu.RUnlock()
		return r.version()
	}
	absent := x.absentLocked(key)
	x.mu.RUnlock()
	if absent {
		return row.Version{}, nil
	}
	x.visits.Add(1)
	return row.ReadNewest(x.db, key)
}

// compacted returns the compacted revision.
func (x *index) compacted() uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return uint64(x.mu.state.Compacted)
}

// preload is memory.preload for the keys of operations.
func (x *index) preload(ops []command.Op) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.mu.preload(len(ops), func(i int) uint64 { return maphash.Bytes(x.mu.seed, ops[i].Key) })
}

// value returns the value that key was set to at revision mod, or nil if it is not in memory.
func (x *index) value(key []byte, mod uint64) []byte {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if r := x.mu.find(key); r != nil && r.mod() == mod && r.value() != nil {
		return row.Clone(r.value())
	}
	return nil
}

// publish records the changes in a committed batch, and calls show, which makes the batch's state
// visible to readers.
func (x *index) publish(changes []row.Change, st State, show func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for part := range slices.Chunk(changes, preloadKeys) {
		x.mu.preload(len(part), func(i int) uint64 { return maphash.String(x.mu.seed, part[i].Key) })
		for i := range part {
			x.changeLocked(&part[i])
		}
	}
	if b := x.mu.births; len(b.keys) > 0 {
		b.next = &births{before: b.before + len(b.keys)}
		x.mu.births = b.next
	}
	// Only a change ends a segment. The new segment therefore begins after all revisions whose rows
	// have been written, so x.change does not have to write the segment's row.
	if len(changes) > 0 && x.sizes.ends(&x.mu.segments[len(x.mu.segments)-1]) {
		x.mu.segments.begin(uint64(st.Revision) + 1)
	}
	x.mu.state = st
	show()
}

func (x *index) changeLocked(c *row.Change) {
	x.mu.segments.count(&c.Version, len(c.Key)+len(c.Value))
	x.mu.replay += int64(replayOfChange + len(c.Key) + len(c.Value))
	x.mu.change(c)
	switch {
	case c.First():
		x.mu.gaps.divide(c.Key)
		x.mu.births.keys = append(x.mu.births.keys, c.Key)
		x.mu.census.create(filterHash(c.Key))
	case !c.Live():
		x.mu.census.deleted++
		x.mu.emptied.add(c.Key)
	}
}

// read caches a version that a reader has loaded from disk, along with its value. rotations is the
// value that x.mu.rotations had before the load. If the lock is not available, read does nothing,
// because caching is optional.
func (x *index) read(key string, v *row.Version, value []byte, rotations int) {
	if !x.mu.TryLock() {
		return
	}
	defer x.mu.Unlock()
	if x.mu.full() {
		x.full()
		return
	}
	if !x.mu.keeps(value) {
		value = nil
	}
	at := x.mu.spot([]byte(key))
	switch r := at.record; {
	case r != nil && r.mod() != v.Mod:
		return
	case r == nil && x.mu.rotations > rotations+1:
		return // since the read, a newer change may have been added and dropped again
	}
	x.mu.put(at, []byte(key), v, value)
}

// load reads what has to be in memory: the segments, and any keys whose rows may not have been
// written when the store was closed or copied.
func (x *index) load(st State) error {
	x.mu.state = st
	b, err := row.Get(x.db, row.IndexedKey)
	if err != nil {
		return err
	}
	indexed := uint64(0)
	if b != nil {
		if len(b) != 8 {
			return fmt.Errorf("%w: row %q is %d bytes long, want 8", kv.ErrCorrupt, row.IndexedKey, len(b))
		}
		indexed = binary.BigEndian.Uint64(b)
	}
	x.indexed.Store(indexed)
	if x.mu.segments, err = loadSegments(x.db); err != nil {
		return err
	}
	if err := row.EachChange(x.db, indexed+1, math.MaxUint64, x.changeLocked); err != nil {
		return err
	}
	x.mu.births, x.mu.census = new(births), census{rows: x.mu.segments.needed()}
	return nil
}

// forget drops the cached value of a key.
func (x *index) forget(key string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.mu.find([]byte(key)); r != nil {
		r.setFlags(r.flags() &^ recordValued)
	}
}
