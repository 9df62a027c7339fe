package index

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
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// Index finds the newest version of each key. On disk, that version is a row in row.SpaceKey. Apply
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
type Index struct {
	eng          *engine.Engine
	db           *pebble.DB // eng.db
	sizes        sizes
	full         func()       // wakes the janitor, which calls Write
	measureSpace func() Space // see Options.Space
	copies       copies

	// writing is held while the rows of keys are being written or removed. A walk holds it for reading
	// while it begins, so that each changed key is either waiting in memory or has its row.
	writing  sync.RWMutex
	searched atomic.Int64 // what walks have spent on the waiting keys; see searchedTooLong
	written  atomic.Int64 // rows of keys
	visits   atomic.Int64 // rows that reads and apply have stepped over or looked up; tests count them

	views   views
	digests digests
	recent  recentPages

	// indexed is the revision up to which the rows of all keys and segments have been written. It
	// changes only while writing is held.
	indexed atomic.Uint64
	swept   atomic.Int64 // revision up to which history has been removed
	// layout changes only while writing is held, together with the segments. Each run is a segment.
	layout atomic.Pointer[row.Layout]

	// rows and values are buffers for takeRows.
	rows   []keyRow
	values []byte

	// Only the janitor uses these.
	cleared    uint64 // up to this revision, no rows are left in row.SpaceDeleted and row.SpaceTime
	uncleared  error  // why cleared is behind the GC watermark, or nil
	tombstones int64  // size of the rows that the next compaction of dropAllDeleted has to copy
	dropped    int64  // size of the rows that it has deleted since its last flush
	merge      mergeProgress
	gathered   uint64 // gathering the history before this revision has failed to save files

	mu struct {
		sync.RWMutex
		_ [64]byte // each reader writes the lock's cache line, so the fields that it reads lie on another
		memory
		state    Position // as of the newest committed batch
		segments segments
		replay   int64 // what reading the changes after indexed would cost Load; see behind
		gaps     gaps
		births   *births
		emptied  emptied
		census   census
		lent     int // bytes of sizes.memory that the engine uses for blocks
	}
}

// Position is how far the state has come.
type Position struct {
	Revision  kv.Revision // of the newest change
	Compacted kv.Revision // history is compacted up to this revision
	Runs      bool        // the state's format permits runs
}

// has reports whether rev is within the history.
func (p *Position) has(rev kv.Revision) bool { return max(1, p.Compacted) <= rev && rev <= p.Revision }

// keyRow is a row in row.SpaceKey.
type keyRow struct{ key, value []byte }

// New returns an index of e, which must be loaded before use. The index calls full when Write should be called
// soon. full must not block.
func New(e *engine.Engine, o Options, full func()) *Index {
	x := &Index{eng: e, db: e.DB, sizes: o.sizes(), full: full, measureSpace: o.Space}
	x.mu.memory, x.mu.gaps.limit, x.mu.births = newMemory(x.sizes.memory/2), x.sizes.gaps, new(births)
	x.digests.building = wait.NewLock()
	runtime.AddCleanup(x, blocks.free, x.mu.allocated) // runs once x is unreachable, so no method of x can still be using the blocks
	return x
}

// Newest returns the newest committed version of key.
func (x *Index) Newest(key []byte) (row.Version, error) {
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

// Compacted returns the compacted revision.
func (x *Index) Compacted() uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return uint64(x.mu.state.Compacted)
}

// Preload loads the keys of up to PreloadKeys operations into the processor's cache; see memory.preload.
func (x *Index) Preload(ops []command.Op) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.mu.preload(len(ops), func(i int) uint64 { return maphash.Bytes(x.mu.seed, ops[i].Key) })
}

// value returns the value that key was set to at revision mod, or nil if it is not in memory.
func (x *Index) value(key []byte, mod uint64) []byte {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if r := x.mu.find(key); r != nil && r.mod() == mod && r.value() != nil {
		return row.Clone(r.value())
	}
	return nil
}

// Publish records the changes in a committed batch, and calls show, which makes the batch's state
// visible to readers. show runs while the index is locked, and must not call it.
func (x *Index) Publish(changes []row.Change, st Position, show func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for part := range slices.Chunk(changes, PreloadKeys) {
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

func (x *Index) changeLocked(c *row.Change) {
	x.mu.segments.count(&c.Version, len(c.Key)+len(c.Value))
	x.mu.replay += int64(replayOfChange + len(c.Key) + len(c.Value))
	x.mu.change(c)
	x.mu.census.unsaved++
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
func (x *Index) read(key string, v *row.Version, value []byte, rotations int) {
	if !x.mu.TryLock() {
		return
	}
	defer x.mu.Unlock()
	if x.mu.full() {
		x.full()
		return
	}
	x.readLocked(x.mu.spot([]byte(key)), key, v, value, rotations)
}

// readLocked does the work of read for the key at a spot, and returns its spot afterwards.
func (x *Index) readLocked(at spot, key string, v *row.Version, value []byte, rotations int) spot {
	if !x.mu.keeps(value) {
		value = nil
	}
	switch r := at.record; {
	case r != nil && r.mod() != v.Mod:
		return at
	case r == nil && x.mu.rotations > rotations+1:
		return at // since the read, a newer change may have been added and dropped again
	}
	p, r := x.mu.put(at, []byte(key), v, value)
	return spot{record: r, place: p, number: at.number}
}

// Load reads what has to be in memory: the segments, and any keys whose rows may not have been
// written when the store was closed or copied.
func (x *Index) Load(st Position) error {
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
	if err := x.loadRuns(); err != nil {
		return err
	}
	if err := row.EachChange(x.db, indexed+1, math.MaxUint64, x.changeLocked); err != nil {
		return err
	}
	x.mu.births, x.mu.census = new(births), census{rows: x.mu.segments.needed()}
	return nil
}

// Indexed returns the revision up to which the rows of all keys and segments have been written.
func (x *Index) Indexed() uint64 { return x.indexed.Load() }

// These estimate what the row of a key takes in a cached block: usually, and at most.
const (
	usualRowBytes = 32
	largeRowBytes = 128
)

// FitBlocks tells the engine how many blocks are worth caching. The rows of the keys, and the indexes and filters of the
// files, come first. Other blocks are of use only once the memory has lacked space for the values in use.
func (x *Index) FitBlocks() {
	x.mu.RLock()
	keys := int64(x.mu.census.rows + x.mu.census.created)
	overflowed := x.mu.overflowed
	lent := x.mu.lent
	x.mu.RUnlock()
	indexes := x.eng.LiveSize() / 64
	demand := engine.BlockDemand{Essential: keys*usualRowBytes + indexes, Useful: keys*largeRowBytes + indexes}
	if overflowed {
		demand.Useful = math.MaxInt64 / 2
	}
	if borrowed := min(int(x.eng.FitBlocks(demand)), x.sizes.lendable); borrowed != lent {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.mu.lent = borrowed
		x.shareMemoryLocked()
	}
}

// RowsWritten returns how many rows of keys have been written since the index was loaded.
func (x *Index) RowsWritten() int64 { return x.written.Load() }

// CountVisit counts a row that the caller has read by itself. Tests use the count to check the cost of reads.
func (x *Index) CountVisit() { x.visits.Add(1) }

// Forget drops the cached value of a key.
func (x *Index) Forget(key string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.mu.find([]byte(key)); r != nil {
		r.setFlags(r.flags() &^ recordValued)
	}
}
