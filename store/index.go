package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"iter"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// index finds the newest version of each key. On disk, that version is a row in spaceKey. Apply
// does not write these rows, because keys arrive in random order, and writing their rows one at a
// time would cost more than the rest of the write. Instead, the index remembers which keys have
// changed and writes their rows in sorted order, many at a time. After a crash, it finds these keys
// in spaceChange.
//
// The index also caches values that have been read, and the versions of recently used keys, so that
// a write does not have to read the previous version from disk.
//
// Invariant: if a key is in memory, so is its newest version as of the newest committed batch.
// Otherwise, the key's row is up to date.
type index struct {
	eng   *engine
	db    *pebble.DB // eng.db
	sizes sizes
	full  func() // wakes the janitor, which calls write

	// writing is held while the rows of keys are being written or removed, and while a snapshot is
	// taken, so that a snapshot contains the rows of all keys.
	writing sync.Mutex

	// indexed is the revision up to which the rows of all keys and segments have been written. It
	// changes only while writing is held.
	indexed atomic.Uint64

	// rows and values are buffers for writeLocked.
	rows   []keyRow
	values []byte

	cleared uint64 // deletions up to this revision have no rows left in spaceDeleted; used only by the janitor

	mu struct {
		sync.RWMutex
		memory
		state    State // state as of the newest committed batch
		segments segments
		removed  garbage // what has been removed since Reclaim last ran
	}
}

// keyRow is a row in spaceKey.
type keyRow struct{ key, value []byte }

// sizes limits how much is kept in memory and how much work is done in one step. The limits may
// differ between members.
type sizes struct {
	memory int // memory.limit
	// These are the lower and upper limits for the number of changed keys whose rows have not been
	// written yet. The janitor writes the rows when the number reaches the upper limit, or after
	// rowDelay, so that the row of a key that changes often is not written every time. If there are
	// scans, which have to wait for the rows, the lower limit applies instead. The lower limit is also
	// how many rows are sorted and written in one step.
	changed, most int
	// A segment ends when it reaches this number of changes or bytes. Segments are removed as a whole,
	// so if they were larger, space would be freed later. If they were smaller, the overhead would be
	// higher, because each segment has a row and a list.
	segmentChanges, segmentBytes int
	// step is how many rows are written or removed at a time, so that other writers do not have to
	// wait for long.
	step int
}

func (o *Options) sizes() sizes {
	if o.SmallPieces {
		return sizes{memory: 4 << 10, changed: 7, most: 14, segmentChanges: 5, segmentBytes: 1000, step: 2}
	}
	return sizes{memory: int(o.CacheBytes / 8 * 3), changed: 4 << 10, most: 128 << 10, segmentChanges: 64 << 10, segmentBytes: 64 << 20, step: 256}
}

func newIndex(e *engine, o Options, full func()) *index {
	x := &index{eng: e, db: e.db, sizes: o.sizes(), full: full}
	x.mu.memory = newMemory(x.sizes.memory)
	runtime.AddCleanup(x, blocks.free, x.mu.allocated) // runs once x is unreachable, so no method of x can still be using the blocks
	return x
}

// newest returns the newest committed version of key.
func (x *index) newest(key []byte) (version, error) {
	x.mu.RLock()
	if r := x.mu.find(key); r != nil {
		defer x.mu.RUnlock()
		return r.version()
	}
	x.mu.RUnlock()
	return newestRow(x.db, key)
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
		return clone(r.value())
	}
	return nil
}

// publish records the changes in a committed batch, and calls show, which makes the batch's state
// visible to readers.
func (x *index) publish(changes []change, st State, show func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for part := range slices.Chunk(changes, preloadKeys) {
		x.mu.preload(len(part), func(i int) uint64 { return maphash.String(x.mu.seed, part[i].key) })
		for i := range part {
			x.changeLocked(&part[i])
		}
	}
	// Only a change ends a segment. The new segment therefore begins after all revisions whose rows
	// have been written, so x.change does not have to write the segment's row.
	if len(changes) > 0 && x.sizes.ends(&x.mu.segments[len(x.mu.segments)-1]) {
		x.mu.segments.begin(uint64(st.Revision) + 1)
	}
	x.mu.state = st
	show()
}

func (x *index) changeLocked(c *change) {
	x.mu.segments.count(&c.version, len(c.key)+len(c.value))
	x.mu.change(c)
}

// read caches a version that a reader has loaded from disk, along with its value. rotations is the
// value that x.mu.rotations had before the load. If the lock is not available, read does nothing,
// because caching is optional.
func (x *index) read(key string, v *version, value []byte, rotations int) {
	if !x.mu.TryLock() {
		return
	}
	defer x.mu.Unlock()
	if x.mu.full() {
		x.full()
		return
	}
	if len(value) > maxKeptValue {
		value = nil
	}
	at := x.mu.spot([]byte(key))
	switch r := at.record; {
	case r != nil && r.mod() != v.mod:
		return
	case r == nil && x.mu.rotations > rotations+1:
		return // since the read, a newer change may have been added and dropped again
	}
	x.mu.put(at, []byte(key), v, value)
}

// backlog indicates how urgent it is to write the rows of changed keys.
type backlog int

const (
	backlogSmall backlog = iota
	backlogDue           // write them soon, or now if there are scans
	backlogFull          // write them now
	backlogOver          // the janitor is too slow, so apply has to write them itself
)

func (x *index) backlog() backlog {
	x.mu.RLock()
	defer x.mu.RUnlock()
	switch n, bytes := len(x.mu.changed), x.mu.young.bytes; {
	case n >= 2*x.sizes.most || bytes >= 2*x.sizes.memory:
		return backlogOver
	case n >= x.sizes.most || bytes >= x.sizes.memory:
		return backlogFull
	case n >= x.sizes.changed:
		return backlogDue
	}
	return backlogSmall
}

// snapshot returns a snapshot of the engine that contains the rows of all keys, along with its
// state. The snapshot may also contain later changes. It contains all the history that a reader
// needs at the revision of that state, or at any other revision that has not been compacted.
func (x *index) snapshot() (*pebble.Snapshot, State, error) {
	x.writing.Lock()
	defer x.writing.Unlock()
	st, err := x.writeLocked(false)
	if err != nil {
		return nil, st, err
	}
	return x.db.NewSnapshot(), st, nil
}

// write writes the rows of all changed keys and segments. If the memory is full, it drops keys that
// have not been used recently.
func (x *index) write() error {
	x.writing.Lock()
	defer x.writing.Unlock()
	_, err := x.writeLocked(false)
	return err
}

// writeLocked does the work of write, and returns the state up to which all rows have been written.
// If end is true, it first ends the newest segment.
func (x *index) writeLocked(end bool) (State, error) {
	if x.eng.hasFailed() { // an earlier call may have taken rows that it could not write
		return State{}, x.eng.failed.err
	}
	for x.mu.Lock(); len(x.mu.changed) > x.sizes.changed; x.mu.Lock() {
		rows := x.takeRows()
		x.mu.Unlock()
		if err := x.writeRows(rows); err != nil {
			return State{}, err
		}
	}
	// x.mu stays locked, so that st, the last rows and the segments are consistent with each other.
	st := x.mu.state
	if end {
		x.mu.segments.begin(uint64(st.Revision) + 1)
	}
	rows := x.takeRows()
	unused := x.mu.tidy() // safe, because the rows of all keys in old were written by an earlier call
	segments := x.mu.segments.take()
	x.mu.Unlock()
	unused.free()
	if len(rows) == 0 && len(segments) == 0 {
		return st, nil
	}

	if err := x.writeRows(rows); err != nil {
		return st, err
	}
	last := x.db.NewBatch()
	for i := range segments {
		if err := segments[i].write(last, uint64(st.Revision)); err != nil {
			return st, err
		}
	}
	// When the index is loaded again, only the changes after this revision have to be searched for
	// keys without a row. The revision is committed together with the segments, which have counted the
	// changes up to the same revision.
	if err := last.Set(indexedKey, binary.BigEndian.AppendUint64(nil, uint64(st.Revision)), nil); err != nil {
		return st, err
	}
	if err := x.eng.commit(last); err != nil {
		return st, fmt.Errorf("state: index: %w", err)
	}
	x.indexed.Store(uint64(st.Revision))
	return st, nil
}

// maxBehind is the maximum number of changes that load should have to read after a crash. Reading
// them takes about 1.2 s.
const maxBehind = 1 << 20

// behind reports whether load would have to read too many changes. The janitor usually prevents
// this, but it does not write any rows while only a few keys keep changing.
func (x *index) behind() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return uint64(x.mu.state.Revision) > x.indexed.Load()+maxBehind
}

// takeRows returns the rows of up to sizes.changed changed keys, which are valid until the next
// call. The caller must hold x.mu, and must write the rows.
func (x *index) takeRows() []keyRow {
	rows, values := x.rows[:0], x.values[:0]
	from := max(0, len(x.mu.changed)-x.sizes.changed)
	for _, p := range x.mu.changed[from:] {
		r := x.mu.young.record(p)
		if r.flags()&recordChanged == 0 {
			continue // a newer record exists for the key
		}
		r.setFlags(r.flags() &^ recordChanged)
		// The keys are copied, because sorting is much faster if they are close to each other.
		from := len(values)
		values = appendUserKey(values, r.key())
		middle := len(values)
		values = append(binary.AppendUvarint(values, r.mod()), r.encoded()...)
		rows = append(rows, keyRow{values[from:middle], values[middle:]})
	}
	x.rows, x.values, x.mu.changed = rows, values, x.mu.changed[:from]
	return rows
}

// writeRows sorts the rows and writes them. The caller must hold x.writing.
func (x *index) writeRows(rows []keyRow) error {
	slices.SortFunc(rows, func(a, b keyRow) int { return bytes.Compare(a.key, b.key) })
	for part := range slices.Chunk(rows, x.sizes.step) {
		runtime.Gosched() // lets writers commit in between
		b := x.db.NewBatch()
		for _, r := range part {
			if err := b.Set(r.key, r.value, nil); err != nil {
				return err
			}
		}
		if err := x.eng.commit(b); err != nil {
			return fmt.Errorf("state: index: %w", err)
		}
	}
	return nil
}

// load reads what has to be in memory: the segments, and any keys whose rows may not have been
// written when the store was closed or copied.
func (x *index) load(st State) error {
	x.mu.state = st
	b, err := getCopy(x.db, indexedKey)
	if err != nil {
		return err
	}
	indexed := uint64(0)
	if b != nil {
		if len(b) != 8 {
			return fmt.Errorf("%w: row %q is %d bytes long, want 8", kv.ErrCorrupt, indexedKey, len(b))
		}
		indexed = binary.BigEndian.Uint64(b)
	}
	x.indexed.Store(indexed)
	if x.mu.segments, err = loadSegments(x.db); err != nil {
		return err
	}
	for k, b := range rows(x.db, numberKey(spaceChange, indexed+1), []byte{spaceChange + 1}, &err) {
		rev, key, err := splitNumberKey(k)
		if err != nil {
			return err
		}
		v, value, err := decodeVersion(b, rev)
		if err != nil {
			return err
		}
		x.changeLocked(&change{key: string(key), version: v, value: value})
	}
	return err
}

// rows returns the rows from lower up to, but not including, upper. They are valid only until the next
// one. If an error occurs, rows stores it in err and ends.
func rows(r pebble.Reader, lower, upper []byte, err *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for k, it := range rowKeys(r, lower, upper, err) {
			var b []byte
			if b, *err = readValue(it); *err != nil || !yield(k, b) {
				return
			}
		}
	}
}

// rowKeys is like rows, but the caller reads only the values that it needs, with readValue.
func rowKeys(r pebble.Reader, lower, upper []byte, err *error) iter.Seq2[[]byte, *pebble.Iterator] {
	return func(yield func([]byte, *pebble.Iterator) bool) {
		it, ierr := r.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
		if ierr != nil {
			*err = asCorrupt(ierr)
			return
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			if !yield(it.Key(), it) {
				return
			}
		}
		*err = asCorrupt(it.Error())
	}
}

func readValue(it *pebble.Iterator) (b []byte, err error) {
	defer unpanic(&err)
	b, err = it.ValueAndErr()
	return b, asCorrupt(err)
}

// forget drops the cached value of a key.
func (x *index) forget(key string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.mu.find([]byte(key)); r != nil {
		r.setFlags(r.flags() &^ recordValued)
	}
}
