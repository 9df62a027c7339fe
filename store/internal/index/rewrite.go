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

// This file reads the changes of one segment, to measure its garbage or to copy the rest.

// samples is how many bytes of a segment measure examines. The error is then about 3% of the segment's size,
// whatever that is.
const samples = 256

// measure finds out how much of p is garbage. It picks a byte in each of several equal parts, and looks up the
// changes that these bytes belong to. It reads no values.
func (x *Index) measure(ctx context.Context, p *piece, edge uint64) (err error) {
	sizeOf := func(k []byte, it *pebble.Iterator) int {
		value := it.LazyValue()
		return len(k) - row.NumberKeyLen + value.Len()
	}
	lower, upper := p.bounds()
	var found segment
	for k, it := range row.Keys(x.db, lower, upper, &err) {
		found.add(sizeOf(k, it))
	}
	if err != nil {
		return err
	}
	// Evenly spaced bytes could all hit the same kind of change.
	rng, stride := rand.New(rand.NewPCG(p.first, uint64(p.gone))), float64(found.size())/samples
	pace := newPacer(ctx)
	taken, dead, next, passed := 0, 0, rng.Float64()*stride, 0.0
	for k, it := range row.Keys(x.db, lower, upper, &err) {
		before := taken
		for passed += float64(sizeOf(k, it) + rowBytes); taken < samples && next < passed; {
			taken++
			next = (float64(taken) + rng.Float64()) * stride
		}
		if taken == before {
			continue
		}
		rev, key, err := row.SplitNumberKey(k)
		if err != nil {
			return err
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
	x.mu.Lock()
	defer x.mu.Unlock()
	s := &x.mu.segments[x.mu.segments.at(p.first)]
	s.bytes, s.largest = found.bytes, found.largest
	s.measured = measurement{gone: s.gone, bytes: s.size() * int64(dead) / samples}
	return nil
}

// sharedRevisions returns the revisions in p that have several changes.
func (x *Index) sharedRevisions(p *piece) (shared map[uint64]bool, err error) {
	shared = map[uint64]bool{}
	last := uint64(0)
	lower, upper := p.bounds()
	for k := range row.Keys(x.db, lower, upper, &err) {
		rev, _, err := row.SplitNumberKey(k)
		if err != nil {
			return nil, err
		}
		if rev == last {
			shared[rev] = true
		}
		last = rev
	}
	return shared, err
}

// maxRewriteBytes limits the memory of each batch that rewrite commits.
const maxRewriteBytes = 4 << 20

// rewrite deletes the changes in p that no reader needs, and writes the others again. The next flush stores them
// in new files, and no row refers to the old ones any more. edge is the last revision that is settled.
func (x *Index) rewrite(ctx context.Context, p *piece, edge uint64) (err error) {
	var shared map[uint64]bool
	if p.gone > 0 {
		if shared, err = x.sharedRevisions(p); err != nil {
			return err
		}
	}
	b := x.db.NewBatch()
	kept := segment{first: p.first, settled: true, changed: true}
	lower, upper := p.bounds()
	for k, it := range row.Keys(x.db, lower, upper, &err) {
		rev, key, err := row.SplitNumberKey(k)
		if err != nil {
			return err
		}
		gone := p.isGone(rev)
		if p.unknown || shared[rev] {
			if gone, err = x.isGone(rev, key, edge); err != nil {
				return err
			}
		}
		if gone {
			err = b.Delete(k, nil)
		} else {
			var value []byte
			if value, err = row.ReadValue(it); err == nil {
				kept.add(len(key) + len(value))
				err = b.Set(k, value, nil)
			}
		}
		if err != nil {
			return err
		}
		if int(b.Count()) < x.sizes.step && b.Len() < maxRewriteBytes {
			continue
		}
		err = errors.Join(x.eng.Commit(b), context.Cause(ctx))
		b = x.db.NewBatch()
		if err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	if kept.changes != p.changes-p.gone {
		return fmt.Errorf("%w: found %d changes to keep in the segment at revision %d, but expected %d", kv.ErrCorrupt, kept.changes, p.first, p.changes-p.gone)
	}
	if err := x.eng.Commit(b); err != nil {
		return err
	}
	return x.change(func(*pebble.Batch) error {
		x.mu.segments[x.mu.segments.at(p.first)] = kept
		return nil
	})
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
