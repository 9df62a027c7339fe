package store

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// This file frees the space of compacted history without waiting for further writes, which would
// otherwise end the newest segment and make Pebble compact its files.

// Reclaim returns the disk space of removed history to the file system if more than 1/part of all
// changes, or of their bytes, is garbage. Pebble does this by itself while the store is being
// written to, and a quiet store does it once half is garbage. So Reclaim is needed only if space is
// short. If part is 0, Reclaim does not estimate the garbage first, and also waits for the files to be
// deleted. Calls must not overlap.
func (s *Store) Reclaim(ctx context.Context, part int) error {
	e, err := s.acquire()
	if err != nil {
		return err
	}
	defer e.release()
	if err := ctx.Err(); err != nil {
		return err
	}
	if part != 0 && !e.index.worthReclaiming(part, true) {
		return nil
	}
	if err := s.Sweep(); err != nil {
		return err
	}
	if err := e.reclaim(ctx); err != nil || part != 0 {
		return err
	}
	return e.awaitDeletions(ctx)
}

// deletionPatience is how long awaitDeletions waits. A reader may need old files for much longer.
const deletionPatience = 2 * time.Second

// awaitDeletions waits until Pebble has deleted the files that compactions have replaced.
func (e *engine) awaitDeletions(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < deletionPatience; {
		if err := e.measureNow(); err != nil {
			return err
		}
		if live := e.live.Load(); e.files.total.Load() < live+live/64+256<<10 { // the manifest is not live
			break
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}

// reclaim makes Pebble drop what has been removed.
func (e *engine) reclaim(ctx context.Context) error {
	if err := e.flush(true); err != nil { // Pebble learns what has been removed only during a flush
		return err
	}
	return e.compact(ctx, []byte{0}, numberKey(spaceChange, uint64(e.swept.Load())+1)) // later changes are all needed
}

// worthReclaiming reports whether more than 1/part is garbage. If sweeps is true, that includes the
// garbage that a Sweep could remove.
func (x *index) worthReclaiming(part int, sweeps bool) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	sum := x.mu.removed
	for i := range x.mu.segments {
		s := &x.mu.segments[i]
		switch {
		case !sweeps:
			sum.add(s, 0)
		case !s.settled && s.first <= uint64(x.mu.state.Compacted):
			sum.add(s, s.changes) // an upper bound
		default:
			sum.add(s, s.gone)
		}
	}
	if !sweeps { // what has been removed is part of the whole
		sum.changes, sum.bytes = sum.changes+sum.gone, sum.bytes+sum.wasted
	}
	if sum.gone == 0 || !sum.exceeds(part) {
		return false
	}
	x.mu.removed = garbage{}
	return true
}

// quietDelay is how long after a removal the janitor checks whether the store is quiet. It is quiet if
// less than an eighth of a segment has been written in that time. Otherwise, the segment ends within a minute.
const quietDelay = 5 * time.Second

// written returns the number and size of the changes since the previous call.
func (x *index) written() (w work) {
	x.mu.Lock()
	defer x.mu.Unlock()
	w, x.mu.written = x.mu.written, work{}
	return w
}

// awaitQuiet returns when to call reclaimIfQuiet.
func (j *janitor) awaitQuiet() <-chan time.Time {
	if e := j.s.eng.Load(); e != nil {
		e.index.written()
	}
	return time.After(quietDelay)
}

// reclaimIfQuiet removes all compacted history that a busy store would remove, including that in the newest
// segments. It returns the space to the file system if that halves the state.
func (j *janitor) reclaimIfQuiet() (quiet bool, err error) {
	e, err := j.s.acquire()
	if err != nil {
		return false, err
	}
	defer e.release()
	x := e.index
	if w := x.written(); 8*w.keys > x.sizes.segmentChanges || 8*w.bytes > x.sizes.segmentBytes {
		return false, nil
	}
	// Only what the last removal covered is touched, so that watchers have had their time.
	if err := j.removeFrom(e, uint64(e.swept.Load()), removeExactly); err != nil {
		return true, err
	}
	if x.worthReclaiming(2, false) {
		_ = e.reclaim(j.ctx) // the engine stops the store if an error is serious
	}
	return true, nil
}

// noteLeftovers counts files that are much larger than their changes as garbage. The store may have
// been closed before Pebble dropped what had been removed.
func (x *index) noteLeftovers(fileBytes int) {
	needed := 1 << 20
	for _, s := range x.mu.segments {
		needed += 2*s.bytes + 64*s.changes // a change and its key's row both contain the key
	}
	if fileBytes > 2*needed {
		x.mu.removed = garbage{gone: 1, wasted: fileBytes - needed}
	}
}

// split makes a segment end at a compacted revision, so that it can be settled.
func (x *index) split(compacted uint64) error {
	find := func() (s segment, inside, open bool) {
		x.mu.RLock()
		defer x.mu.RUnlock()
		l := x.mu.segments
		i := l.at(compacted + 1)
		return l[i], l[i].first <= compacted && !l[i].settled, i == len(l)-1
	}
	s, inside, open := find()
	if !inside {
		return nil
	}
	if err := x.writeThen(open, func() {}); err != nil { // completes the segment's list
		return err
	}
	if s, inside, _ = find(); !inside {
		return nil
	}
	head := segments{{first: s.first}}
	err := eachChange(x.db, s.first, compacted+1, func(c *change) { head.count(&c.version, len(c.key)+len(c.value)) })
	if err != nil {
		return err
	}
	tail := segment{first: compacted + 1, changes: s.changes - head[0].changes, bytes: max(0, s.bytes-head[0].bytes)}
	if tail.list, err = x.listWithout(&head[0], tail.first); err != nil {
		return err
	}
	return x.change(func(b *pebble.Batch) error {
		i := x.mu.segments.at(s.first)
		tail.changed = true
		x.mu.segments = slices.Replace(x.mu.segments, i, i+1, head[0], tail)
		x.mu.segments[i].changed = true
		return b.DeleteRange(numberKey(spaceList, s.first), numberKey(spaceList, s.first+1), nil)
	})
}

// listWithout returns the stored list of the segment that begins with head, without head's own list. It
// is encoded for a segment that begins at first.
func (x *index) listWithout(head *segment, first uint64) (list []byte, err error) {
	all, err := readList(x.db, head.first)
	if err != nil {
		return nil, err
	}
	own, err := appendList(nil, head.list, head.first)
	slices.Sort(own)
	for _, rev := range all {
		if len(own) > 0 && own[0] == rev {
			own = own[1:]
		} else {
			list = binary.AppendVarint(list, int64(rev-first))
		}
	}
	return list, err
}
