package index

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file merges consecutive sorted runs into one, and drops their obsolete changes. A merge of a
// single run only drops those.
//
// A merge can copy many gigabytes. So it goes through the keys in steps, stores its progress with
// each batch, and frees the files of the input runs as it goes. At most one merge is in progress at
// a time.
//
// A merge frees what it has copied whenever that reaches 16 MiB times the number of input runs. So
// it needs at most about 700 MB, however large the runs are. It leaves out a change only if the
// index has a later one, and never more changes than the segments have counted as obsolete.

// mergeProgress is the position and the counters of the merge of sorted runs that is in progress.
// It is stored, so that the merge resumes after a restart.
type mergeProgress struct {
	nextKey string  // the user keys below this one have been handled
	kept    segment // counts the changes that have been copied
	dropped int     // how many obsolete changes have not been copied
	held    int     // the bytes that have been handled, but not yet deleted from the input runs
}

const mergeRowVersion = 1

// append appends the stored encoding of a merge's progress to dst:
//
//	version | uvarint kept | uvarint their bytes | uvarint the largest | uvarint dropped | uvarint held | next key
func (m *mergeProgress) append(dst []byte) []byte {
	dst = append(dst, mergeRowVersion)
	for _, n := range [...]int{m.kept.changes, m.kept.bytes, m.kept.largest, m.dropped, m.held} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return append(dst, m.nextKey...)
}

func decodeMergeProgress(b []byte) (mergeProgress, error) {
	v, next, err := row.Decode("merge", b, mergeRowVersion, 5)
	if err != nil {
		return mergeProgress{}, err
	}
	if slices.Max(v) > 1<<62 {
		return mergeProgress{}, fmt.Errorf("%w: invalid merge row %x", kv.ErrCorrupt, b)
	}
	return mergeProgress{nextKey: string(next), kept: segment{changes: int(v[0]), bytes: int(v[1]), largest: int(v[2])}, dropped: int(v[3]), held: int(v[4])}, nil
}

func (x *Index) merging() bool { return x.layout.Load().Merge.ID != row.InPlace }

// beginMerge starts a merge of the sorted runs of consecutive segments. It combines the segments
// into one, and adds an empty output run to the layout.
func (x *Index) beginMerge(pieces []piece) error {
	return x.change(func(b *pebble.Batch) error {
		at := x.mu.segments.at(pieces[0].first)
		whole := &x.mu.segments[at]
		for i := 1; i < len(pieces); i++ {
			whole.absorb(&x.mu.segments[at+i])
			if err := b.Delete(row.NumberKey(row.SpaceSegment, pieces[i].first), nil); err != nil {
				return err
			}
		}
		// Save the Bloom filter again, because updating an older one would make Open read the whole
		// new run; see addKeysChangedAfter.
		x.mu.census.filterReplaced = x.mu.census.filterReplaced || whole.changes > x.sizes.maxUnsavedChanges(x.mu.census.savedKeys)
		x.mu.segments = slices.Delete(x.mu.segments, at+1, at+len(pieces))

		l := *x.layout.Load()
		l.LastID++
		l.Merge, x.merge = row.Run{ID: l.LastID, First: pieces[0].first, Next: pieces[len(pieces)-1].next}, mergeProgress{}
		return errors.Join(b.Set(row.MergeKey, x.merge.append(nil), nil), x.setLayout(b, &l))
	})
}

// finishMerge continues the merge in progress, if any, until it is complete or *steps is 0. Each
// step decrements *steps.
func (x *Index) finishMerge(pace *pacer, steps *int) error {
	for ; x.merging() && *steps > 0; *steps-- {
		space := x.space()
		p, _ := x.pieceAt(x.layout.Load().Merge.First)
		if err := space.mayFree(spaceForMerge(space, p.live()-int64(x.merge.kept.bytes))); err != nil {
			return err
		}
		if err := x.mergeStep(pace, space.budget(toFree)); err != nil {
			return err
		}
	}
	return nil
}

// spaceForMerge returns the least free disk space that a merge needs if it has left bytes to copy.
// It needs all of that if a snapshot or a checkpoint keeps its input files from being deleted.
func spaceForMerge(space Space, left int64) int64 {
	if space.held() {
		return left
	}
	return min(left, maxCopyBytes)
}

// mergeStep copies the next part of the merge in progress. It uses up to half of the budget of disk
// space, and leaves the rest for the Pebble compactions that free the input files.
func (x *Index) mergeStep(pace *pacer, budget int64) error {
	l := x.layout.Load()
	p, watermark := x.pieceAt(l.Merge.First)
	old := l.Within(p.first, p.next)
	done, err := x.copyRuns(pace, &p, old, watermark, int(min(int64(x.sizes.sortBytes), max(budget/2, maxCopyBytes))))
	switch {
	case err != nil:
		return err
	case done:
		return x.endMerge(pace, &p, old)
	case int64(x.merge.held) >= min(int64(len(old))*x.sizes.releaseBytes, x.space().budget(toTidy)/2):
		return x.release(pace, old)
	}
	return nil
}

// copyRuns copies the next size bytes of changes from the input runs, old, to the merge's output
// run. It returns true if no changes are left.
func (x *Index) copyRuns(pace *pacer, p *piece, old []row.Run, watermark uint64, size int) (done bool, err error) {
	in, err := newMergingIter(x.db, old, x.merge.nextKey)
	defer func() { err = errors.Join(err, in.close()) }()
	if err != nil {
		return false, err
	}
	// Checking whether each change is obsolete costs as much as copying it, which a little garbage
	// is not worth.
	dropsObsolete := len(old) == 1 || p.gone > p.changes/16
	m := x.merge
	into := x.layout.Load().Merge.ID
	w := x.newBatchWriter(pace)
	var key, k []byte
	w.beforeCommit = func(b *pebble.Batch) error {
		if m.dropped > p.gone {
			return fmt.Errorf("%w: found more than the expected %d changes to remove in the segment at revision %d", kv.ErrCorrupt, p.gone, p.first)
		}
		m.nextKey = string(key) + "\x00"
		x.merge = m
		return b.Set(row.MergeKey, m.append(nil), nil)
	}
	for until := m.held + size; len(in.cursors) > 0 && m.held < until; {
		// Only the newest change to a key can still be needed, because the history has been
		// compacted past all of them.
		key = append(key[:0], in.first().key...)
		for in.nextHasSameKey() {
			m.dropped, m.held = m.dropped+1, m.held+len(key)+len(in.first().row)
			if err := in.advance(); err != nil {
				return false, err
			}
		}
		h, obsolete := in.first(), false
		if dropsObsolete && m.dropped < p.gone {
			if obsolete, err = x.isObsolete(h.rev, key, watermark); err != nil {
				return false, err
			}
		}
		m.held += len(key) + len(h.row)
		if obsolete {
			m.dropped++
			err = w.skip()
		} else {
			m.kept.add(len(key) + len(h.change))
			if sample, chosen := sampleRow(into, p.live(), h.rev, key, len(key)+len(h.change)); chosen {
				err = w.b.Set(sample.key, sample.value, nil)
			}
			k = into.AppendKey(k[:0], key)
			err = cmp.Or(err, w.put(k, h.row))
		}
		if err == nil {
			err = in.advance()
		}
		if err != nil {
			return false, err
		}
	}
	return len(in.cursors) == 0, w.flush()
}

// release frees the part of a merge's input that has been copied. It directs readers to the output
// run for those keys, and deletes them from the input runs, old.
func (x *Index) release(pace *pacer, old []row.Run) error {
	l, held := *x.layout.Load(), x.merge.held
	var spans [][2][]byte
	for _, r := range old {
		spans = append(spans, [2][]byte{r.ID.AppendKey(nil, []byte(l.Merged)), r.ID.AppendKey(nil, []byte(x.merge.nextKey))})
	}
	l.Merged, x.merge.held = x.merge.nextKey, 0
	err := x.change(func(b *pebble.Batch) (err error) {
		for _, s := range spans {
			err = errors.Join(err, b.DeleteRange(s[0], s[1], nil))
		}
		return errors.Join(err, b.Set(row.MergeKey, x.merge.append(nil), nil), x.setLayout(b, &l))
	})
	if err != nil {
		return err
	}
	return x.free(pace.ctx, int64(held), spans...)
}

// endMerge completes a merge: it replaces the input runs of the segment p by the output run, and
// frees their files.
func (x *Index) endMerge(pace *pacer, p *piece, old []row.Run) error {
	// The output run still contains obsolete changes if the merge did not check for them, or if
	// they became obsolete after they were copied.
	s, needed := x.merge.kept, p.changes-p.gone
	found := s.changes
	s.first = p.first
	s.settled = true
	s.moved = true
	s.unknown = true
	s.changed = true
	s.changes, s.gone = max(found, needed), max(0, found-needed)
	err := x.change(func(b *pebble.Batch) error {
		x.mu.segments[x.mu.segments.at(p.first)] = s
		return x.replaceRuns(b, p, x.layout.Load().Merge)
	})
	if err != nil {
		return err
	}
	if found < needed {
		return fmt.Errorf("%w: found %d changes to keep in the segment at revision %d, but expected %d", row.ErrNoChange, found, p.first, needed)
	}
	spans := make([][2][]byte, len(old))
	for i, r := range old {
		spans[i][0], spans[i][1] = r.ID.Bounds()
	}
	return x.free(pace.ctx, int64(x.merge.held), spans...)
}

// mergingIter iterates over several sorted runs in the order of their user keys. It returns the
// changes to one key from the oldest to the newest.
type mergingIter struct {
	cursors []*runCursor // one for each run that is not exhausted, sorted so that the next row is last
	all     []*pebble.Iterator
}

// runCursor is an iterator over one sorted run, with its current row decoded.
type runCursor struct {
	it               *pebble.Iterator
	rev              uint64
	key, row, change []byte
}

// newMergingIter returns an iterator over the runs that begins at the user key from. The caller
// must close the result, also after an error.
func newMergingIter(r pebble.Reader, runs []row.Run, from string) (in mergingIter, err error) {
	for _, run := range runs {
		_, upper := run.ID.Bounds()
		it, err := r.NewIter(&pebble.IterOptions{LowerBound: run.ID.AppendKey(nil, []byte(from)), UpperBound: upper})
		if err != nil {
			return in, row.AsCorrupt(err)
		}
		in.all = append(in.all, it)
		if err := in.insert(&runCursor{it: it}, it.First()); err != nil {
			return in, err
		}
	}
	return in, nil
}

func (in *mergingIter) insert(h *runCursor, valid bool) (err error) {
	if !valid {
		return row.AsCorrupt(h.it.Error())
	}
	h.key = h.it.Key()[row.NumberKeyLen:] // the iterator's bounds guarantee that the key has this prefix
	if h.row, err = row.ReadValue(h.it); err != nil {
		return err
	}
	if h.rev, h.change, err = row.SplitRunRow(h.row); err != nil {
		return err
	}
	at, _ := slices.BinarySearchFunc(in.cursors, h, func(a, b *runCursor) int { return cmp.Or(bytes.Compare(b.key, a.key), cmp.Compare(b.rev, a.rev)) })
	in.cursors = slices.Insert(in.cursors, at, h)
	return nil
}

func (in *mergingIter) first() *runCursor { return in.cursors[len(in.cursors)-1] }

// nextHasSameKey reports whether the row after the current one has the same user key, and so is a
// newer version of it.
func (in *mergingIter) nextHasSameKey() bool {
	return len(in.cursors) > 1 && bytes.Equal(in.cursors[len(in.cursors)-2].key, in.first().key)
}

func (in *mergingIter) advance() error {
	h := in.first()
	in.cursors = in.cursors[:len(in.cursors)-1]
	return in.insert(h, h.it.Next())
}

func (in *mergingIter) close() (err error) {
	for _, it := range in.all {
		err = errors.Join(err, row.AsCorrupt(it.Close()))
	}
	return err
}
