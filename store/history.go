package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
)

// This file removes compacted history, and finds the revision of a time.

// thoroughness is how much of the compacted history a removal takes on.
type thoroughness int

const (
	removeSegments thoroughness = iota // only segments that are compacted as a whole
	removeExactly                      // also the compacted part of the next segment
	removeAll                          // also single changes, however few of them are garbage
)

// remove removes compacted history. If all is true, it removes everything that no reader needs.
func (j *janitor) remove(all bool) error {
	e, err := j.s.acquire()
	if err != nil {
		return err
	}
	defer e.release()
	e.index.mu.RLock()
	compacted := uint64(e.index.mu.state.Compacted)
	e.index.mu.RUnlock()
	if all {
		return j.removeFrom(e, compacted, removeAll)
	}
	return j.removeFrom(e, compacted, removeSegments)
}

// removeFrom removes history of e up to a compacted revision.
func (j *janitor) removeFrom(e *engine, compacted uint64, how thoroughness) (err error) {
	defer j.s.notice(e, &err)
	x, all := e.index, how == removeAll
	x.mu.RLock()
	_, unsettled := x.mu.segments.unsettled(compacted)
	x.mu.RUnlock()
	e.removing.Store(max(e.removing.Load(), int64(compacted))) // must be set before anything is removed
	// The first removal after Open is never skipped, because an earlier one may have been interrupted.
	if how == removeSegments && !unsettled && e.swept.Load() > 0 {
		e.swept.Store(int64(compacted)) // the compaction does not cover any new segment
		return nil
	}
	if err := x.protect(kv.Revision(compacted)); err != nil {
		return err
	}
	if how != removeSegments {
		if err := x.split(compacted); err != nil {
			return err
		}
	}
	if err := x.settle(j.ctx, compacted); err != nil {
		return err
	}
	edge, err := x.dropSegments()
	if err != nil {
		return err
	}
	for p, from := newPacer(j.ctx), numberKey(spaceDeleted, x.cleared+1); from != nil; {
		if from, err = x.dropDeleted(from, edge); err != nil {
			return err
		}
		if err := p.rest(); err != nil {
			return err
		}
	}
	x.cleared = max(x.cleared, edge)
	for s, next, ok := x.dirtiest(all); ok; s, next, ok = x.dirtiest(all) {
		if err := x.clean(j.ctx, s, next, edge); err != nil {
			return err
		}
		// Free the old copies before making more. The engine stops the store if an error is serious.
		_ = e.compact(j.ctx, numberKey(spaceChange, s.first), numberKey(spaceChange, next))
	}
	e.swept.Store(int64(compacted))
	return nil
}

// settle settles the segments (see segment) up to a compacted revision. It ignores later
// compactions, because watchers may still be reading the history that they cover.
func (x *index) settle(ctx context.Context, compacted uint64) error {
	// The lists are complete up to x.indexed. If the compaction is newer, write the rest first.
	if compacted > x.indexed.Load() {
		if err := x.write(); err != nil {
			return err
		}
	}
	for {
		x.mu.RLock()
		first, ok := x.mu.segments.unsettled(compacted)
		x.mu.RUnlock()
		if !ok {
			return nil
		}
		began := time.Now()
		list, err := readList(x.db, first)
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(3 * time.Since(began)): // sorting one list after another would starve the writers
		}
		err = x.change(func(b *pebble.Batch) error {
			x.mu.segments.settle(first, list, 8*uint64(x.sizes.segmentChanges))
			return b.DeleteRange(numberKey(spaceList, first), numberKey(spaceList, first+1), nil)
		})
		if err != nil {
			return err
		}
	}
}

// change calls fn with x.mu locked, and commits whatever fn adds to the batch together with the
// changes that fn makes to the segments. fn may change only compacted segments. Their rows do not
// depend on changes that have not been indexed yet, so change does not have to write the rows of
// any keys.
func (x *index) change(fn func(b *pebble.Batch) error) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	b := x.db.NewBatch()
	indexed := x.indexed.Load()
	x.mu.Lock()
	err := fn(b)
	segments := x.mu.segments[:x.mu.segments.at(indexed+1)].take()
	x.mu.Unlock()
	if err != nil {
		return err
	}
	for i := range segments {
		if err := segments[i].write(b, indexed); err != nil {
			return err
		}
	}
	return x.eng.commit(b)
}

// dropSegments removes the settled segments that no reader needs. It returns the last revision that
// is in a settled segment.
func (x *index) dropSegments() (edge uint64, err error) {
	err = x.change(func(b *pebble.Batch) error {
		l := &x.mu.segments
		if edge = l.edge(); edge == 0 {
			return nil
		}
		kept := (*l)[:0]
		for i, s := range *l {
			if i == len(*l)-1 || (*l)[i+1].first > edge+1 {
				kept = append(kept, s)
				continue
			}
			if s.gone == s.changes {
				x.mu.removed.gone += s.changes
				x.mu.removed.wasted += s.bytes
				if err := b.DeleteRange(numberKey(spaceChange, s.first), numberKey(spaceChange, (*l)[i+1].first), nil); err != nil {
					return err
				}
			} else if n := len(kept); n == 0 || !x.sizes.join(&kept[n-1], &s) {
				kept = append(kept, s)
				continue
			}
			if err := b.Delete(numberKey(spaceSegment, s.first), nil); err != nil {
				return err
			}
		}
		clear((*l)[len(kept):])
		*l = kept
		if edge <= x.cleared {
			return nil
		}
		// Range deletions must not nest, because Pebble splits each one at the bounds of all the others.
		return b.DeleteRange(numberKey(spaceTime, x.cleared), numberKey(spaceTime, edge), nil)
	})
	return edge, err
}

// dropDeleted removes the rows of keys that were deleted at or before revision edge and have not
// been set since. Each call removes a limited number of rows. If more remain, it returns where the
// next call must start.
func (x *index) dropDeleted(from []byte, edge uint64) (next []byte, err error) {
	x.writing.Lock()
	defer x.writing.Unlock()
	b := x.db.NewBatch()
	for k := range rowKeys(x.db, from, numberKey(spaceDeleted, max(edge, x.cleared)+1), &err) {
		if int(b.Count()) >= x.sizes.step {
			next = bytes.Clone(k)
			break
		}
		rev, key, err := splitNumberKey(k)
		if err != nil {
			return nil, err
		}
		v, err := x.newest(key)
		if err == nil && v.mod == rev {
			err = b.Delete(appendUserKey(nil, key), nil)
		}
		if err = errors.Join(err, b.Delete(k, nil)); err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	return next, x.eng.commit(b)
}

// dirtiest returns the settled segment with the most garbage, and the first revision of the next
// segment. ok is false if no segment needs cleaning.
func (x *index) dirtiest(all bool) (s segment, next uint64, ok bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	var sum garbage
	for i := range x.mu.segments {
		t := &x.mu.segments[i]
		sum.add(t, t.gone)
		if t.waste(t.gone) > s.waste(s.gone) {
			s, next = *t, x.mu.segments[i+1].first
		}
	}
	return s, next, s.gone > 0 && (all || sum.exceeds(2))
}

// clean removes the changes in a segment that are no longer needed. It rewrites the others, because
// Pebble never shrinks a blob file and deletes one only when nothing refers to it any more.
func (x *index) clean(ctx context.Context, s segment, next, edge uint64) (err error) {
	lower, upper := numberKey(spaceChange, s.first), numberKey(spaceChange, next)
	shared := map[uint64]bool{} // revisions that have several changes
	last := uint64(0)
	for k := range rowKeys(x.db, lower, upper, &err) {
		rev, _, err := splitNumberKey(k)
		if err != nil {
			return err
		}
		if rev == last {
			shared[rev] = true
		}
		last = rev
	}
	if err != nil {
		return err
	}
	b := x.db.NewBatch()
	needed := 0
	for k, it := range rowKeys(x.db, lower, upper, &err) {
		rev, key, err := splitNumberKey(k)
		if err != nil {
			return err
		}
		gone := s.isGone(rev)
		if s.unknown || shared[rev] {
			if gone, err = x.isGone(rev, key, edge); err != nil {
				return err
			}
		}
		if gone {
			err = b.Delete(k, nil)
		} else {
			needed++
			var value []byte
			if value, err = readValue(it); err == nil {
				err = b.Set(k, value, nil)
			}
		}
		if err != nil {
			return err
		}
		if int(b.Count()) < x.sizes.step && b.Len() < maxApplyBytes {
			continue
		}
		err = errors.Join(x.eng.commit(b), context.Cause(ctx))
		b = x.db.NewBatch()
		if err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	if needed != s.changes-s.gone {
		return fmt.Errorf("%w: found %d changes to keep in the segment at revision %d, but expected %d", kv.ErrCorrupt, needed, s.first, s.changes-s.gone)
	}
	if err := x.eng.commit(b); err != nil {
		return err
	}
	return x.change(func(*pebble.Batch) error {
		c := &x.mu.segments[x.mu.segments.at(s.first)]
		x.mu.removed.gone += c.gone
		x.mu.removed.wasted += c.waste(c.gone)
		c.bytes -= c.waste(c.gone)
		c.changes, c.gone, c.changed, c.bits, c.unknown = needed, 0, true, nil, false
		return nil
	})
}

// isGone reports whether the change to key at revision rev is no longer needed by any reader after
// a compaction up to revision edge.
func (x *index) isGone(rev uint64, key []byte, edge uint64) (bool, error) {
	v, err := x.newest(key)
	if err == nil {
		v, _, err = versionAt(x.db, key, v, edge)
	}
	return v.mod != rev || !v.live(), err
}

// Sweep immediately removes all compacted history, and returns once it has been removed.
func (s *Store) Sweep() error {
	result := make(chan error, 1)
	select {
	case s.janitor.sweep <- result:
		return <-result
	case <-s.janitor.done:
		return kv.ErrClosed
	}
}

// Swept returns the revision up to which this member has removed history. It never exceeds the
// compacted revision. After a restart, it is 0 until the first removal.
func (s *Store) Swept() kv.Revision {
	if e := s.eng.Load(); e != nil {
		return kv.Revision(e.swept.Load())
	}
	return 0
}

// RevisionAt returns the revision that was the newest at the given replicated time (in Unix
// milliseconds), or one that is up to timeStep older. It returns 0 if that revision has been
// compacted.
func (s *Store) RevisionAt(timeMillis uint64) (kv.Revision, error) {
	e, err := s.acquire()
	if err != nil {
		return 0, err
	}
	defer e.release()
	st := s.State()
	rev := uint64(0)
	if st.TimeMillis <= timeMillis {
		rev = uint64(st.Revision)
	} else if rev, err = newestAt(e.db, timeMillis); err != nil {
		s.notice(e, &err)
		return 0, err
	}
	if rev <= uint64(st.Compacted) {
		return 0, nil
	}
	return kv.Revision(rev), nil
}

// timeStep is the minimum time between two rows in spaceTime, in milliseconds.
const timeStep = 1000

// noteTime records the newest revision for RevisionAt, before replicated time advances to now.
func (a *applier) noteTime(now uint64) error {
	if now <= a.st.TimeMillis || a.st.TimeMillis < a.timed.millis+timeStep || a.st.Revision == a.timed.rev {
		return nil
	}
	a.timed.rev, a.timed.millis = a.st.Revision, a.st.TimeMillis
	return a.batch.Set(numberKey(spaceTime, uint64(a.st.Revision)), binary.BigEndian.AppendUint64(nil, a.st.TimeMillis), nil)
}

// newestAt returns the newest revision that was recorded at or before timeMillis, or 0 if there is
// none.
func newestAt(r pebble.Reader, timeMillis uint64) (rev uint64, err error) {
	lower, upper := spaceBounds(spaceTime)
	for k, b := range rows(r, lower, upper, &err) {
		at, _, err := splitNumberKey(k)
		if err != nil || len(b) != 8 {
			return 0, fmt.Errorf("%w: invalid time row %x: %x", kv.ErrCorrupt, k, b)
		}
		if binary.BigEndian.Uint64(b) > timeMillis {
			break
		}
		rev = at
	}
	return rev, err
}
