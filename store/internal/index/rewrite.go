package index

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file finds the changes of one segment that are gone, and copies the others in place.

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
