package index

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file finds out which changes a compaction has turned into garbage, and removes the segments that hold
// nothing else.

// Swept returns the revision up to which history has been removed since the index was loaded.
func (x *Index) Swept() kv.Revision { return kv.Revision(x.swept.Load()) }

// Cleared returns the revision up to which the rows of deleted keys have been removed. It must not overlap with Remove.
func (x *Index) Cleared() uint64 { return x.cleared }

// Remove settles the segments that a compaction covers, and drops those that no reader needs. If exact is true, it
// first ends a segment at the compacted revision. It reports whether there was anything to do.
func (x *Index) Remove(ctx context.Context, compacted uint64, exact bool) (bool, error) {
	x.mu.RLock()
	_, unsettled := x.mu.segments.unsettled(compacted)
	edge := x.mu.segments.edge()
	x.mu.RUnlock()
	e := x.eng
	e.SetRemoving(max(e.Removing(), compacted)) // must be set before anything is removed
	// An earlier removal may have been interrupted after it had settled its segments, in this process or before Open.
	interrupted := x.cleared < edge || x.swept.Load() == 0
	if !interrupted && !unsettled && (!exact || edge >= compacted) {
		x.swept.Store(max(x.swept.Load(), int64(compacted)))
		return false, nil
	}
	if err := x.protect(kv.Revision(compacted)); err != nil {
		return false, err
	}
	if exact {
		if err := x.split(compacted); err != nil {
			return false, err
		}
	}
	if err := x.settle(ctx, compacted); err != nil {
		return false, err
	}
	edge, err := x.dropSegments()
	if err != nil {
		return false, err
	}
	x.uncleared = nil
	if err := exceptNoSpace(x.dropAllDeleted(ctx, edge), &x.uncleared); err != nil {
		return false, err
	}
	if x.uncleared == nil { // otherwise the collector has to make room, and the next call goes on
		x.cleared = max(x.cleared, edge)
	}
	x.swept.Store(max(x.swept.Load(), int64(compacted)))
	return true, nil
}

// settle settles the segments (see segment) up to a compacted revision. It ignores later
// compactions, because watchers may still be reading the history that they cover.
func (x *Index) settle(ctx context.Context, compacted uint64) error {
	// The lists are complete up to x.indexed. If the compaction is newer, write the rest first.
	if compacted > x.indexed.Load() {
		if err := x.Write(); err != nil {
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
		// Sorting one list after another would starve the writers.
		// All members remove history at the same moment, and while every processor is busy, Go looks for network events only
		// every 10 ms.
		wait.Pause(ctx, nil, 3*time.Since(began))
		if err := context.Cause(ctx); err != nil {
			return err
		}
		err = x.change(func(b *pebble.Batch) error {
			x.mu.segments.settle(first, list, 8*uint64(x.sizes.segmentChanges))
			return b.DeleteRange(row.NumberKey(row.SpaceList, first), row.NumberKey(row.SpaceList, first+1), nil)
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
func (x *Index) change(fn func(b *pebble.Batch) error) error {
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
	return x.eng.Commit(b)
}

// dropSegments removes the settled segments that no reader needs. It returns the last revision that
// is in a settled segment.
func (x *Index) dropSegments() (edge uint64, err error) {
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
				x.dropped += s.size()
				if err := x.deleteChanges(b, &piece{segment: s, next: (*l)[i+1].first}); err != nil {
					return err
				}
			} else if n := len(kept); n == 0 || !x.sizes.join(&kept[n-1], &s) {
				kept = append(kept, s)
				continue
			}
			if err := b.Delete(row.NumberKey(row.SpaceSegment, s.first), nil); err != nil {
				return err
			}
		}
		clear((*l)[len(kept):])
		*l = kept
		if edge <= x.cleared {
			return nil
		}
		// Range deletions must not nest, because Pebble splits each one at the bounds of all the others.
		return b.DeleteRange(row.NumberKey(row.SpaceTime, x.cleared), row.NumberKey(row.SpaceTime, edge), nil)
	})
	return edge, err
}

// deleteChanges adds the deletion of all changes in p to b.
func (x *Index) deleteChanges(b *pebble.Batch, p *piece) error {
	if p.moved {
		return x.replaceRuns(b, p)
	}
	lower, upper := p.bounds()
	return b.DeleteRange(lower, upper, nil)
}

// dropDeleted removes the rows of keys that were deleted at or before revision edge and have not
// been set since. Each call removes a limited number of rows. If more remain, it returns where the
// next call must start.
func (x *Index) dropDeleted(from []byte, edge uint64) (next []byte, written int64, err error) {
	x.writing.Lock()
	defer x.writing.Unlock()
	b := x.db.NewBatch()
	for k := range row.Keys(x.db, from, row.NumberKey(row.SpaceDeleted, max(edge, x.cleared)+1), &err) {
		if int(b.Count()) >= x.sizes.step || b.Len() >= maxTombstoneBytes {
			next = bytes.Clone(k)
			break
		}
		rev, key, err := row.SplitNumberKey(k)
		if err != nil {
			return nil, 0, err
		}
		v, err := x.Newest(key)
		if err == nil && v.Mod == rev {
			err = b.Delete(row.AppendUserKey(nil, key), nil)
			x.dropped += int64(len(key)) + rowBytes
		}
		if err = errors.Join(err, b.Delete(k, nil)); err != nil {
			return nil, 0, err
		}
	}
	if err != nil {
		return nil, 0, err
	}
	if b.Empty() {
		return nil, 0, b.Close()
	}
	written = int64(b.Len())
	err = x.eng.Commit(b)
	x.changeCensus(func(c *census) { c.exact = false })
	return next, written, err
}

// split makes a segment end at a compacted revision, so that it can be settled.
func (x *Index) split(compacted uint64) error {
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
	err := row.EachChange(x.db, s.first, compacted+1, func(c *row.Change) { head.count(&c.Version, len(c.Key)+len(c.Value)) })
	if err != nil {
		return err
	}
	tail := segment{first: compacted + 1, changes: s.changes - head[0].changes, bytes: max(0, s.bytes-head[0].bytes), largest: s.largest}
	if tail.list, err = x.listWithout(&head[0], tail.first); err != nil {
		return err
	}
	return x.change(func(b *pebble.Batch) error {
		i := x.mu.segments.at(s.first)
		tail.changed = true
		x.mu.segments = slices.Replace(x.mu.segments, i, i+1, head[0], tail)
		x.mu.segments[i].changed = true
		return b.DeleteRange(row.NumberKey(row.SpaceList, s.first), row.NumberKey(row.SpaceList, s.first+1), nil)
	})
}

// listWithout returns the stored list of the segment that begins with head, without head's own list. It
// is encoded for a segment that begins at first.
func (x *Index) listWithout(head *segment, first uint64) (list []byte, err error) {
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
