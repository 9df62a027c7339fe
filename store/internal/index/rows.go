package index

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/store/internal/row"
)

// This file writes index rows, which map each user key to its newest version. They are written in
// batches, so a changed key first waits in memory. The file also hands those waiting keys to range
// scans.
//
// A sorted batch takes a fifth of the time that single rows in random order would take.

// Backlog indicates how urgent it is to write the index rows of the changed keys that are waiting
// in memory.
type Backlog int

const (
	// BacklogSmall and the following values are in the order of rising urgency.
	BacklogSmall Backlog = iota
	BacklogDue           // the store's background worker should check whether the Bloom filter needs a rebuild
	BacklogFull          // the background worker should write the index rows now
	BacklogOver          // the background worker is too slow, so the goroutine that applies the log must write them
)

// Backlog reports how urgent it is to call Write.
func (x *Index) Backlog() Backlog {
	x.mu.RLock()
	defer x.mu.RUnlock()
	switch n, bytes := len(x.mu.changed), x.mu.young.bytes; {
	case n >= 2*x.sizes.maxWaitingKeys || bytes >= 2*x.mu.limit:
		return BacklogOver
	case n >= x.sizes.maxWaitingKeys || x.mu.full() || x.searchedTooLong(n) || behind(x.mu.replay, n) || (x.sizes.waitingBytes > 0 && x.mu.replay > x.sizes.waitingBytes):
		return BacklogFull
	case n >= x.sizes.rowsPerWrite:
		return BacklogDue
	}
	return BacklogSmall
}

// These are the costs that behind compares, in units of reading one byte of a change.
const (
	replayOfChange = 256      // the fixed cost of reading one change during crash recovery
	replayPerRow   = 4 << 10  // how much recovery work is accepted for each index row whose write is deferred
	replayAllowed  = 16 << 20 // how much recovery work is always accepted; it takes about 50 ms
)

// behind reports whether recovering the index after a crash would cost too much, compared with
// writing the index rows of the n waiting keys now. The limit is highest at sizes.maxWaitingKeys
// keys, where recovery takes about a second.
func behind(replay int64, n int) bool { return replay > replayAllowed+replayPerRow*int64(n) }

// These are the costs that searchedTooLong compares, in units of checking whether a key is in a
// range.
const (
	costOfMerging = 8        // to copy and sort a waiting key that is in a scan's range
	costOfRow     = 16       // to write one index row
	costOfWriting = 16 << 10 // the fixed cost of a write; it also keeps the rows of a hot key from piling up in Pebble
)

// searchedTooLong reports whether range scans have spent more time searching the n keys that wait
// in memory than writing their index rows would take.
func (x *Index) searchedTooLong(n int) bool {
	return x.searched.Load() > int64(costOfWriting+costOfRow*n)
}

// beginScan gives a range scan its Pebble iterator, and the changed keys in its range whose index
// rows have not been written yet. If there are many such keys, it writes their rows instead. It
// writes no rows outside the range.
func (x *Index) beginScan(w *indexScan) error {
	x.writing.RLock()
	ok, err := x.beginScanLocked(w, x.sizes.maxKeysFromMemory)
	x.writing.RUnlock()
	if ok || err != nil {
		return err
	}
	x.writing.Lock()
	defer x.writing.Unlock()
	for end := math.MaxInt; end > 0; {
		x.mu.Lock()
		var rows []keyRow
		rows, end = x.takeRows(w.Span, end)
		x.mu.Unlock()
		if err := x.writeRows(rows); err != nil {
			return err
		}
	}
	_, err = x.beginScanLocked(w, math.MaxInt)
	return err
}

// beginScanLocked does the work of beginScan. It returns false if more than most keys in the range
// are waiting for their index rows.
func (x *Index) beginScanLocked(w *indexScan, maxCount int) (ok bool, err error) {
	if x.eng.HasFailed() {
		// A failed write may have lost index rows that are no longer marked as waiting.
		return false, x.eng.Failure()
	}
	x.mu.RLock()
	w.createdSince = x.mu.births
	w.waiting, ok, err = x.mu.waitingKeys(w.Span, maxCount)
	n := len(x.mu.changed)
	x.mu.RUnlock()
	if !ok || err != nil {
		return false, err
	}
	x.searched.Add(int64(n + costOfMerging*len(w.waiting)))
	if x.searchedTooLong(n) {
		x.full()
	}
	slices.SortFunc(w.waiting, func(a, b row.KeyVersion) int { return bytes.Compare(a.Key, b.Key) })
	w.it, err = x.db.NewIter(&pebble.IterOptions{LowerBound: []byte(w.Lower), UpperBound: []byte(w.Upper)})
	return true, row.AsCorrupt(err)
}

// waitingKeys returns the changed keys in s whose index rows have not been written. ok is false if
// there are more than most.
func (m *memory) waitingKeys(s row.Span, maxCount int) (keys []row.KeyVersion, ok bool, err error) {
	var copies []byte
	for _, p := range m.changed {
		r := m.young.record(p)
		if r.flags()&recordChanged == 0 || !s.Has(r.key()) {
			continue
		}
		v, err := r.version()
		if err != nil || len(keys) == maxCount {
			return nil, false, err
		}
		copies = append(copies, r.key()...)
		keys = append(keys, row.KeyVersion{Key: slices.Clip(copies[len(copies)-len(r.key()):]), Version: v})
	}
	return keys, true, nil
}

// Write writes the index rows of all changed keys, and the counters of all changed segments. If the
// cache is full, it evicts the keys that have not been used recently.
func (x *Index) Write() error { return x.writeThen(false, func() {}) }

// writeThen is like Write, but first ends the newest segment if end is true. It calls done with
// x.writing held, at a moment when it has left no key waiting for its index row.
func (x *Index) writeThen(end bool, done func()) error {
	for { // the lock is released after each step, so that range scans can begin
		x.writing.Lock()
		more, err := x.writeStep(end)
		if !more && err == nil {
			done()
		}
		x.writing.Unlock()
		if !more || err != nil {
			return err
		}
	}
}

// writeStep writes up to sizes.rowsPerWrite index rows. The last step also writes the segments. The
// caller must hold x.writing.
func (x *Index) writeStep(end bool) (more bool, err error) {
	if x.eng.HasFailed() {
		// An earlier call may have unmarked waiting keys, and then failed to write their rows.
		return false, x.eng.Failure()
	}
	x.mu.Lock()
	rows, left := x.takeRows(row.AllKeys, math.MaxInt)
	if left > 0 {
		x.mu.Unlock()
		return true, x.writeRows(rows)
	}
	// x.mu stays locked, so that st, the last index rows and the segments all describe the same
	// revision.
	st := x.mu.state
	if end {
		x.mu.segments.begin(uint64(st.Revision) + 1)
	}
	x.searched.Store(0)
	x.mu.replay = 0
	// A deleted key stays in the cache after its history has been garbage-collected. Without this
	// limit, a queue would fill the cache with such keys.
	maxKeys := x.sizes.rowsPerWrite + 2*x.mu.segments.needed()
	// Evicting the old generation is safe, because an earlier call has written the index rows of
	// all its keys.
	unused := x.mu.tidy(maxKeys)
	segments := x.mu.segments.take()
	x.mu.Unlock()
	unused.free()
	if len(rows) == 0 && len(segments) == 0 {
		return false, nil
	}

	if err := x.writeRows(rows); err != nil {
		return false, err
	}
	last := x.db.NewBatch()
	for i := range segments {
		if err := segments[i].write(last, uint64(st.Revision)); err != nil {
			return false, err
		}
	}
	// Store the revision, so that loading the index has to search only the later changes for keys
	// without an index row. It is committed together with the segments, which have counted the
	// changes up to the same revision.
	if err := last.Set(row.IndexedKey, binary.BigEndian.AppendUint64(nil, uint64(st.Revision)), nil); err != nil {
		return false, err
	}
	if err := x.eng.Commit(last); err != nil {
		return false, fmt.Errorf("state: index: %w", err)
	}
	x.indexed.Store(uint64(st.Revision))
	return false, nil
}

// takeRows encodes the index rows of up to sizes.rowsPerWrite waiting keys in s, and unmarks those
// keys. The rows are valid until the next call. It searches backwards from position end of
// memory.changed, and returns where to continue. The caller must hold x.writing and x.mu, and must
// write the rows.
func (x *Index) takeRows(s row.Span, end int) (_ []keyRow, left int) {
	rows := x.rows[:0]
	values := x.values[:0]
	changed := x.mu.changed
	for end = min(end, len(changed)); end > 0 && len(rows) < x.sizes.rowsPerWrite; end-- {
		r := x.mu.young.record(changed[end-1])
		if !s.Has(r.key()) {
			continue
		}
		changed[end-1], changed = changed[len(changed)-1], changed[:len(changed)-1]
		if r.flags()&recordChanged == 0 {
			continue // a newer record of this key is in the list too
		}
		r.setFlags(r.flags() &^ recordChanged)
		// The keys are copied, because sorting is much faster if they are adjacent in memory.
		from := len(values)
		values = row.AppendUserKey(values, r.key())
		middle := len(values)
		values = append(binary.AppendUvarint(values, r.mod()), r.encoded()...)
		rows = append(rows, keyRow{values[from:middle], values[middle:]})
	}
	x.rows = rows
	x.values = values
	x.mu.changed = changed
	return rows, end
}

// writeRows sorts index rows and writes them to Pebble in small batches. The caller must hold
// x.writing.
func (x *Index) writeRows(rows []keyRow) error {
	slices.SortFunc(rows, func(a, b keyRow) int { return bytes.Compare(a.key, b.key) })
	for part := range slices.Chunk(rows, x.sizes.step) {
		busy.Yield() // lets other writers commit between the batches
		b := x.db.NewBatch()
		for _, r := range part {
			if err := b.Set(r.key, r.value, nil); err != nil {
				return err
			}
		}
		if err := x.eng.Commit(b); err != nil {
			return fmt.Errorf("state: index: %w", err)
		}
		x.written.Add(int64(len(part)))
	}
	return nil
}
