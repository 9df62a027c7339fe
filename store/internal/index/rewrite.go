package index

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file reads the changes of one segment, to measure its garbage or to copy the rest in place.

// samples is how many bytes of a segment measure examines. The error is then about 3% of the segment's size,
// whatever that is.
const samples = 256

// measure finds out how much of p is garbage. It picks a byte in each of several equal parts, and looks up the
// changes that these bytes belong to. It reads no files of values.
func (x *Index) measure(ctx context.Context, p *piece, edge uint64) (err error) {
	sizeOf := func(k []byte, it *pebble.Iterator) int {
		value := it.LazyValue()
		return len(k) - row.NumberKeyLen + value.Len()
	}
	lower, upper := p.bounds()
	found := p.segment
	if l := x.layout.Load(); p.moved && l.Merge.Has(p.first) {
		return x.finishMerge(unpaced(ctx))
	} else if p.moved {
		lower, upper = l.Find(p.first, nil).ID.Bounds()
	} else {
		found = segment{}
		for k, it := range row.Keys(x.db, lower, upper, &err) {
			found.add(sizeOf(k, it))
		}
	}
	if err != nil {
		return err
	}
	// Evenly spaced bytes could all hit the same kind of change.
	rng, stride := rand.New(rand.NewPCG(p.first, uint64(p.gone))), float64(found.size())/samples
	pace := newPacer(ctx)
	taken, dead, next, passed := 0, 0, rng.Float64()*stride, 0.0
	for k, it := range row.Keys(x.db, lower, upper, &err) {
		rev, key, err := row.SplitNumberKey(k)
		size := sizeOf(k, it)
		if err == nil && p.moved {
			var b []byte
			if b, err = row.ReadValue(it); err == nil {
				rev, b, err = row.SplitRunRow(b)
			}
			size = len(key) + len(b)
		}
		if err != nil {
			return err
		}
		before := taken
		for passed += float64(size + rowBytes); taken < samples && next < passed; {
			taken++
			next = (float64(taken) + rng.Float64()) * stride
		}
		if taken == before {
			continue
		}
		gone, err := x.isGone(rev, key, edge)
		if err = errors.Join(err, pace.rest()); err != nil {
			return err
		}
		if gone {
			dead += taken - before
		}
	}
	if err != nil {
		return err
	}
	return x.change(func(*pebble.Batch) error {
		s := &x.mu.segments[x.mu.segments.at(p.first)]
		s.bytes, s.largest, s.changed = found.bytes, found.largest, s.changed || s.moved
		s.measured = measurement{gone: s.gone, bytes: s.size() * int64(dead) / samples}
		return nil
	})
}

// revisions returns the revision of each change in p.
func (x *Index) revisions(p *piece) (revs []uint64, err error) {
	lower, upper := p.bounds()
	for k := range row.Keys(x.db, lower, upper, &err) {
		rev, _, err := row.SplitNumberKey(k)
		if err != nil {
			return nil, err
		}
		revs = append(revs, rev)
	}
	return revs, err
}

// findGone reports for each change in p, in order, whether it is gone. It fails unless exactly as many changes
// remain as the segment has counted.
func (x *Index) findGone(ctx context.Context, p *piece, edge uint64) (gone []bool, err error) {
	revs, err := x.revisions(p)
	if err != nil {
		return nil, err
	}
	// A bit says that some change of a revision is gone, and not which. After an interrupted rewrite, that change may
	// have been deleted, so that even the only change of a revision can be live.
	interrupted := len(revs) != p.changes
	shared := func(i int) bool { return i > 0 && revs[i-1] == revs[i] || i+1 < len(revs) && revs[i+1] == revs[i] }
	gone = make([]bool, 0, len(revs))
	kept := 0
	lower, upper := p.bounds()
	for k := range row.Keys(x.db, lower, upper, &err) {
		i := len(gone)
		isGone := p.hasGone(revs[i])
		if p.unknown || isGone && (interrupted || shared(i)) {
			isGone, err = x.isGone(revs[i], k[row.NumberKeyLen:], edge)
			if err = errors.Join(err, context.Cause(ctx)); err != nil {
				return nil, err
			}
		}
		if gone = append(gone, isGone); !isGone {
			kept++
		}
	}
	if err == nil && kept != p.changes-p.gone {
		cause := kv.ErrCorrupt
		if kept < p.changes-p.gone {
			cause = row.ErrNoChange
		}
		err = fmt.Errorf("%w: found %d changes to keep in the segment at revision %d, but expected %d", cause, kept, p.first, p.changes-p.gone)
	}
	return gone, err
}

// rewrite deletes the changes in p that no reader needs, and writes the others again. The next flush stores them
// in new files, and no row refers to the old ones any more. edge is the last revision that is settled.
//
// It decides about every change before it deletes the first. It may be interrupted after any batch, and run again.
func (x *Index) rewrite(ctx context.Context, p *piece, edge uint64) error {
	gone, err := x.findGone(ctx, p, edge) // stays valid, because only this goroutine changes settled segments
	if err != nil {
		return err
	}
	kept, err := x.copyInPlace(ctx, p.first, p.next, gone)
	if err != nil {
		return err
	}
	kept.first, kept.settled, kept.changed = p.first, true, true
	return x.change(func(*pebble.Batch) error {
		x.mu.segments[x.mu.segments.at(p.first)] = kept
		return nil
	})
}

// copyInPlace writes changes again, and deletes those that are gone. It counts the others. See eachChange for the arguments.
func (x *Index) copyInPlace(ctx context.Context, first, next uint64, gone []bool) (kept segment, err error) {
	w := x.newCopier(unpaced(ctx))
	var k []byte
	err = x.eachChange(first, next, gone, w.pace, func(rev uint64, key, change []byte) error {
		if change != nil {
			kept.add(len(key) + len(change))
		}
		k = row.AppendChangeKey(k[:0], rev, key)
		return w.put(k, change)
	})
	if err != nil {
		return kept, err
	}
	return kept, w.end()
}

// isGone reports whether the change to key at revision rev is no longer needed by any reader after
// a compaction up to revision edge.
func (x *Index) isGone(rev uint64, key []byte, edge uint64) (bool, error) {
	v, err := x.Newest(key)
	if err == nil {
		v, _, err = row.VersionAt(x.db, key, v, edge)
	}
	return v.Mod != rev || !v.Live(), err
}
