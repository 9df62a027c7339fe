package index

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file garbage-collects one segment that is in revision order: it finds the obsolete changes,
// and writes the others again under the same Pebble keys.

// changeRevisions returns the revision of each change that is stored in the segment p.
func (x *Index) changeRevisions(p *piece) (revs []uint64, err error) {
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

// findObsolete reports for each change in the segment p, in order, whether it is obsolete. It fails
// unless exactly as many changes are live as the segment's counters say. keyBytes is the size of
// the obsolete changes' keys.
//
// A segment marks only the revisions that have garbage. An interrupted rewrite may have deleted
// that garbage, and left a live change of the same revision. So if rows are missing, each change of
// a marked revision is looked up.
func (x *Index) findObsolete(pace *pacer, p *piece, watermark uint64) (obsolete []bool, keyBytes int64, err error) {
	revs, err := x.changeRevisions(p)
	if err != nil {
		return nil, 0, err
	}
	// An interrupted rewrite may have deleted the obsolete change of a revision, so even its only
	// remaining change can be live.
	interrupted := len(revs) != p.changes
	shared := func(i int) bool { return (i > 0 && revs[i-1] == revs[i]) || (i+1 < len(revs) && revs[i+1] == revs[i]) }
	obsolete = make([]bool, 0, len(revs))
	kept := 0
	lower, upper := p.bounds()
	for k := range row.Keys(x.db, lower, upper, &err) {
		i := len(obsolete)
		isObsolete, err := x.isObsoleteIn(p, revs[i], k[row.NumberKeyLen:], interrupted || shared(i), watermark)
		if err == nil && i%x.sizes.step == 0 {
			err = pace.rest()
		}
		if err != nil {
			return nil, 0, err
		}
		obsolete = append(obsolete, isObsolete)
		if isObsolete {
			keyBytes += int64(len(k))
		} else {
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
	return obsolete, keyBytes, err
}

// rewrite deletes the obsolete changes in the segment p, and writes the others again. The next
// flush stores their values in new files, so that no row refers to the old files any more.
// watermark is the GC watermark.
//
// It classifies every change before it deletes the first. It may be interrupted after any batch,
// and run again.
func (x *Index) rewrite(pace *pacer, p *piece, watermark uint64) error {
	// The result stays valid, because only this goroutine modifies the segments up to the
	// watermark.
	obsolete, tombstoneBytes, err := x.findObsolete(pace, p, watermark)
	if err == nil {
		err = x.mayRewrite(x.space(), p, tombstoneBytes)
	}
	if err != nil {
		return err
	}
	kept, err := x.copyInPlace(pace, p.first, p.next, obsolete)
	if err != nil {
		return err
	}
	kept.first = p.first
	kept.settled = true
	kept.changed = true
	return x.change(func(*pebble.Batch) error {
		x.mu.segments[x.mu.segments.at(p.first)] = kept
		return nil
	})
}

// copyInPlace writes the changes of a range of revisions again under the same Pebble keys, and
// deletes the obsolete ones. It returns the counters of those that remain. See eachChange for the
// arguments.
func (x *Index) copyInPlace(pace *pacer, first, next uint64, obsolete []bool) (kept segment, err error) {
	w := x.newBatchWriter(pace)
	var k []byte
	err = x.eachChange(first, next, obsolete, w.pace, func(rev uint64, key, change []byte) error {
		if change != nil {
			kept.add(len(key) + len(change))
		}
		k = row.AppendChangeKey(k[:0], rev, key)
		return w.put(k, change)
	})
	if err != nil {
		return kept, err
	}
	return kept, w.commit()
}

// isObsoleteIn is isObsolete for a change in the segment p. It prefers the segment's bitmap, which
// says only that some change of a revision is obsolete. ambiguous means that this can be another
// one.
func (x *Index) isObsoleteIn(p *piece, rev uint64, key []byte, ambiguous bool, watermark uint64) (bool, error) {
	if gone := p.hasGone(rev); !p.unknown && !(gone && ambiguous) {
		return gone, nil
	}
	return x.isObsolete(rev, key, watermark)
}

// isObsolete reports whether no reader needs the change to key at revision rev, given that the
// history has been compacted up to the revision watermark. It reads the key's versions above the
// watermark, and they stay in the block cache.
func (x *Index) isObsolete(rev uint64, key []byte, watermark uint64) (bool, error) {
	v, err := x.Newest(key)
	if err == nil {
		v, _, err = row.VersionAt(x.db, key, v, watermark)
	}
	return v.Mod != rev || !v.Live(), err
}
