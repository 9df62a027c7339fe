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

// This file writes the rows of changed keys, and shows a walk those that are still waiting.

// Backlog indicates how urgent it is to write the rows of changed keys.
type Backlog int

const (
	// BacklogSmall and the following values are in the order of rising urgency.
	BacklogSmall Backlog = iota
	BacklogDue           // the janitor should check whether a survey is due
	BacklogFull          // write them now
	BacklogOver          // the janitor is too slow, so apply has to write them itself
)

// Backlog reports how urgent it is to call Write.
func (x *Index) Backlog() Backlog {
	x.mu.RLock()
	defer x.mu.RUnlock()
	switch n, bytes := len(x.mu.changed), x.mu.young.bytes; {
	case n >= 2*x.sizes.most || bytes >= 2*x.mu.limit:
		return BacklogOver
	case n >= x.sizes.most || x.mu.full() || x.searchedTooLong(n) || behind(x.mu.replay, n) || x.sizes.waitingBytes > 0 && x.mu.replay > x.sizes.waitingBytes:
		return BacklogFull
	case n >= x.sizes.changed:
		return BacklogDue
	}
	return BacklogSmall
}

// These are the costs that behind compares, in units of reading one byte of a change.
const (
	replayOfChange = 256      // to read a change after a crash, apart from its key and value
	replayPerRow   = 4 << 10  // what a start may have to read for each row that waiting saves
	replayAllowed  = 16 << 20 // what it may have to read in any case; that takes about 50 ms
)

// behind reports whether a start after a crash would have to read too many changes, compared with writing the rows
// of the n waiting keys. The limit is highest at sizes.most keys, where reading takes about a second.
func behind(replay int64, n int) bool { return replay > replayAllowed+replayPerRow*int64(n) }

// These are the costs that searchedTooLong compares, in units of checking whether a key is in a span.
const (
	costOfMerging = 8        // to copy and sort a key that is in the span
	costOfRow     = 16       // to write a row
	costOfWriting = 16 << 10 // to write any rows; it also keeps the rows of a busy key from piling up in Pebble
)

// searchedTooLong reports whether walks have spent more time on the n waiting keys than writing
// their rows would take.
func (x *Index) searchedTooLong(n int) bool {
	return x.searched.Load() > int64(costOfWriting+costOfRow*n)
}

// begin gives a walk an iterator, and the keys in its span whose rows the iterator lacks. If there
// are many of them, it first writes their rows. It writes no others.
func (x *Index) begin(w *walk) error {
	x.writing.RLock()
	ok, err := x.beginLocked(w, x.sizes.merged)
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
	_, err = x.beginLocked(w, math.MaxInt)
	return err
}

// beginLocked does the work of begin, unless more than most keys are waiting in the span.
func (x *Index) beginLocked(w *walk, most int) (ok bool, err error) {
	if x.eng.HasFailed() { // rows may have been taken that could not be written
		return false, x.eng.Failure()
	}
	x.mu.RLock()
	w.births = x.mu.births
	w.waiting, ok, err = x.mu.waiting(w.Span, most)
	n := len(x.mu.changed)
	x.mu.RUnlock()
	if !ok || err != nil {
		return false, err
	}
	if x.searched.Add(int64(n + costOfMerging*len(w.waiting))); x.searchedTooLong(n) {
		x.full()
	}
	slices.SortFunc(w.waiting, func(a, b row.KeyVersion) int { return bytes.Compare(a.Key, b.Key) })
	w.it, err = x.db.NewIter(&pebble.IterOptions{LowerBound: []byte(w.Lower), UpperBound: []byte(w.Upper)})
	return true, row.AsCorrupt(err)
}

// waiting returns the keys in s whose rows have not been written. ok is false if there are more than most.
func (m *memory) waiting(s row.Span, most int) (keys []row.KeyVersion, ok bool, err error) {
	var copies []byte
	for _, p := range m.changed {
		r := m.young.record(p)
		if r.flags()&recordChanged == 0 || !s.Has(r.key()) {
			continue
		}
		v, err := r.version()
		if err != nil || len(keys) == most {
			return nil, false, err
		}
		copies = append(copies, r.key()...)
		keys = append(keys, row.KeyVersion{Key: slices.Clip(copies[len(copies)-len(r.key()):]), Version: v})
	}
	return keys, true, nil
}

// Write writes the rows of all changed keys and segments. If the memory is full, it drops keys that
// have not been used recently.
func (x *Index) Write() error { return x.writeThen(false, func() {}) }

// writeThen is like Write, but first ends the newest segment if end is true. It calls done while
// the rows of all keys exist.
func (x *Index) writeThen(end bool, done func()) error {
	for { // walks can begin between two steps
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

// writeStep writes up to sizes.changed rows. The caller must hold x.writing.
func (x *Index) writeStep(end bool) (more bool, err error) {
	if x.eng.HasFailed() { // an earlier call may have taken rows that it could not write
		return false, x.eng.Failure()
	}
	x.mu.Lock()
	rows, left := x.takeRows(row.AllKeys, math.MaxInt)
	if left > 0 {
		x.mu.Unlock()
		return true, x.writeRows(rows)
	}
	// x.mu stays locked, so that st, the last rows and the segments are consistent with each other.
	st := x.mu.state
	if end {
		x.mu.segments.begin(uint64(st.Revision) + 1)
	}
	x.searched.Store(0)
	x.mu.replay = 0
	// A key keeps its record after its history is gone. Without this limit, a queue would fill the memory with them.
	mostKeys := x.sizes.changed + 2*x.mu.segments.needed()
	unused := x.mu.tidy(mostKeys) // safe, because the rows of all keys in old were written by an earlier call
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
	// When the index is loaded again, only the changes after this revision have to be searched for
	// keys without a row. The revision is committed together with the segments, which have counted the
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

// takeRows returns the rows of up to sizes.changed changed keys in s, which are valid until the next
// call. It searches backwards from position end of memory.changed, and returns where to continue.
// The caller must hold x.writing and x.mu, and must write the rows.
func (x *Index) takeRows(s row.Span, end int) (_ []keyRow, left int) {
	rows, values, changed := x.rows[:0], x.values[:0], x.mu.changed
	for end = min(end, len(changed)); end > 0 && len(rows) < x.sizes.changed; end-- {
		r := x.mu.young.record(changed[end-1])
		if !s.Has(r.key()) {
			continue
		}
		changed[end-1], changed = changed[len(changed)-1], changed[:len(changed)-1]
		if r.flags()&recordChanged == 0 {
			continue // a newer record exists for the key
		}
		r.setFlags(r.flags() &^ recordChanged)
		// The keys are copied, because sorting is much faster if they are close to each other.
		from := len(values)
		values = row.AppendUserKey(values, r.key())
		middle := len(values)
		values = append(binary.AppendUvarint(values, r.mod()), r.encoded()...)
		rows = append(rows, keyRow{values[from:middle], values[middle:]})
	}
	x.rows, x.values, x.mu.changed = rows, values, changed
	return rows, end
}

// writeRows sorts the rows and writes them. The caller must hold x.writing.
func (x *Index) writeRows(rows []keyRow) error {
	slices.SortFunc(rows, func(a, b keyRow) int { return bytes.Compare(a.key, b.key) })
	for part := range slices.Chunk(rows, x.sizes.step) {
		busy.Yield() // lets writers commit in between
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
