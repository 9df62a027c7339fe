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

// This file merges consecutive runs into one, and leaves out their garbage. A merge of a single run does only that.
//
// A merge can copy many gigabytes. So it goes through the keys in steps, stores its progress with each batch, and frees the
// files of the old runs as it goes. There is at most one at a time.

// mergeProgress is how far the merge has come.
type mergeProgress struct {
	next    string  // the keys below this one have been handled
	kept    segment // counts the changes that have been copied
	dropped int     // how many have been left out
	held    int     // size of the changes that have been handled, and are still in the old runs
}

const mergeVersion = 1

// append appends the row of a merge's progress:
//
//	version | uvarint kept | uvarint their bytes | uvarint the largest | uvarint dropped | uvarint held | next key
func (m *mergeProgress) append(dst []byte) []byte {
	dst = append(dst, mergeVersion)
	for _, n := range [...]int{m.kept.changes, m.kept.bytes, m.kept.largest, m.dropped, m.held} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return append(dst, m.next...)
}

func decodeMergeProgress(b []byte) (mergeProgress, error) {
	v, next, err := row.Decode("merge", b, mergeVersion, 5)
	if err != nil {
		return mergeProgress{}, err
	}
	if slices.Max(v) > 1<<62 {
		return mergeProgress{}, fmt.Errorf("%w: invalid merge row %x", kv.ErrCorrupt, b)
	}
	return mergeProgress{next: string(next), kept: segment{changes: int(v[0]), bytes: int(v[1]), largest: int(v[2])}, dropped: int(v[3]), held: int(v[4])}, nil
}

func (x *Index) merging() bool { return x.layout.Load().Merge.ID != row.InPlace }

// beginMerge makes one segment of consecutive pieces that are moved, and begins a run for it.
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
		// With an older memo, Open would have to read the whole run; see catchUp.
		x.mu.census.renewed = x.mu.census.renewed || whole.changes > x.sizes.memoLag(x.mu.census.saved)
		x.mu.segments = slices.Delete(x.mu.segments, at+1, at+len(pieces))

		l := *x.layout.Load()
		l.LastID++
		l.Merge, x.merge = row.Run{ID: l.LastID, First: pieces[0].first, Next: pieces[len(pieces)-1].next}, mergeProgress{}
		return errors.Join(b.Set(row.MergeKey, x.merge.append(nil), nil), x.setLayout(b, &l))
	})
}

// finishMerge takes the remaining steps of the merge, if there is one, and subtracts them from steps. It stops when that is 0.
func (x *Index) finishMerge(pace *pacer, steps *int) error {
	for ; x.merging() && *steps > 0; *steps-- {
		room := x.room()
		p, _ := x.pieceAt(x.layout.Load().Merge.First)
		if err := room.mayFree(mergeTakes(room, p.live()-int64(x.merge.kept.bytes))); err != nil {
			return err
		}
		if err := x.mergeStep(pace, room.budget(toFree)); err != nil {
			return err
		}
	}
	return nil
}

// mergeTakes returns the least room for a merge that has left bytes to copy.
func mergeTakes(room Room, left int64) int64 {
	if room.held() {
		return left
	}
	return min(left, maxCopyBytes)
}

// mergeStep continues the merge. It copies up to half of the budget, and leaves the rest for freeing the old files.
func (x *Index) mergeStep(pace *pacer, budget int64) error {
	l := x.layout.Load()
	p, edge := x.pieceAt(l.Merge.First)
	old := l.Within(p.first, p.next)
	done, err := x.copyRuns(pace, &p, old, edge, int(min(int64(x.sizes.sorted), max(budget/2, maxCopyBytes))))
	switch {
	case err != nil:
		return err
	case done:
		return x.endMerge(pace, &p, old)
	case int64(x.merge.held) >= min(int64(len(old))*x.sizes.release, x.room().budget(toTidy)/2):
		return x.release(pace, old)
	}
	return nil
}

// copyRuns copies the next size bytes of changes from the old runs of p to the new one. It reports whether none are left.
func (x *Index) copyRuns(pace *pacer, p *piece, old []row.Run, edge uint64, size int) (done bool, err error) {
	in, err := openRuns(x.db, old, x.merge.next)
	defer func() { err = errors.Join(err, in.close()) }()
	if err != nil {
		return false, err
	}
	// Looking up each key costs as much as the copy, which a little garbage is not worth.
	sift := len(old) == 1 || p.gone > p.changes/16
	m, into, w := x.merge, x.layout.Load().Merge.ID, x.newCopier(pace)
	var key, k []byte
	w.before = func(b *pebble.Batch) error {
		if m.dropped > p.gone {
			return fmt.Errorf("%w: found more than the expected %d changes to remove in the segment at revision %d", kv.ErrCorrupt, p.gone, p.first)
		}
		m.next = string(key) + "\x00"
		x.merge = m
		return b.Set(row.MergeKey, m.append(nil), nil)
	}
	for until := m.held + size; len(in.heads) > 0 && m.held < until; {
		// Of the changes to one key, only the last can be needed, because all of them are compacted.
		key = append(key[:0], in.first().key...)
		for in.repeats() {
			m.dropped, m.held = m.dropped+1, m.held+len(key)+len(in.first().row)
			if err := in.advance(); err != nil {
				return false, err
			}
		}
		h, gone := in.first(), false
		if sift && m.dropped < p.gone {
			if gone, err = x.isGone(h.rev, key, edge); err != nil {
				return false, err
			}
		}
		if m.held += len(key) + len(h.row); gone {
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
	return len(in.heads) == 0, w.flush()
}

// release makes readers use the new run for the keys that have been handled, and deletes these from the old runs.
func (x *Index) release(pace *pacer, old []row.Run) error {
	l, held := *x.layout.Load(), x.merge.held
	var spans [][2][]byte
	for _, r := range old {
		spans = append(spans, [2][]byte{r.ID.AppendKey(nil, []byte(l.Merged)), r.ID.AppendKey(nil, []byte(x.merge.next))})
	}
	l.Merged, x.merge.held = x.merge.next, 0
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

// endMerge replaces the old runs of p by the new one.
func (x *Index) endMerge(pace *pacer, p *piece, old []row.Run) error {
	// The new run has garbage if it was not sifted, or if changes were replaced after they had been copied.
	s, needed := x.merge.kept, p.changes-p.gone
	found := s.changes
	s.first, s.settled, s.moved, s.unknown, s.changed = p.first, true, true, true, true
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

// runsReader reads several runs in the order of their keys, and the changes to one key in the order of their revisions.
type runsReader struct {
	heads []*head // of the runs that have more, the next one last
	all   []*pebble.Iterator
}

// head is the next row of a run.
type head struct {
	it               *pebble.Iterator
	rev              uint64
	key, row, change []byte
}

// openRuns begins at a key. The caller must close the result, also after an error.
func openRuns(r pebble.Reader, runs []row.Run, from string) (in runsReader, err error) {
	for _, run := range runs {
		_, upper := run.ID.Bounds()
		it, err := r.NewIter(&pebble.IterOptions{LowerBound: run.ID.AppendKey(nil, []byte(from)), UpperBound: upper})
		if err != nil {
			return in, row.AsCorrupt(err)
		}
		in.all = append(in.all, it)
		if err := in.insert(&head{it: it}, it.First()); err != nil {
			return in, err
		}
	}
	return in, nil
}

func (in *runsReader) insert(h *head, valid bool) (err error) {
	if !valid {
		return row.AsCorrupt(h.it.Error())
	}
	h.key = h.it.Key()[row.NumberKeyLen:] // the bounds guarantee its length
	if h.row, err = row.ReadValue(h.it); err != nil {
		return err
	}
	if h.rev, h.change, err = row.SplitRunRow(h.row); err != nil {
		return err
	}
	at, _ := slices.BinarySearchFunc(in.heads, h, func(a, b *head) int { return cmp.Or(bytes.Compare(b.key, a.key), cmp.Compare(b.rev, a.rev)) })
	in.heads = slices.Insert(in.heads, at, h)
	return nil
}

func (in *runsReader) first() *head { return in.heads[len(in.heads)-1] }

// repeats reports whether the row after the first has the same key.
func (in *runsReader) repeats() bool {
	return len(in.heads) > 1 && bytes.Equal(in.heads[len(in.heads)-2].key, in.first().key)
}

func (in *runsReader) advance() error {
	h := in.first()
	in.heads = in.heads[:len(in.heads)-1]
	return in.insert(h, h.it.Next())
}

func (in *runsReader) close() (err error) {
	for _, it := range in.all {
		err = errors.Join(err, row.AsCorrupt(it.Close()))
	}
	return err
}
