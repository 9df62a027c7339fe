package index

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file moves the changes of a segment into runs, and keeps the layout and the segments in step.

// move sorts the needed changes of a piece in place into new runs, and frees its files. edge is the last revision that is settled.
//
// One batch switches to the runs and deletes the piece. It follows their rows, and batches become durable in order. If move is
// interrupted before, it leaves runs that no layout refers to, which are garbage.
func (x *Index) move(pace *pacer, p *piece, edge uint64) error {
	gone, err := x.findGone(pace.ctx, p, edge)
	if err != nil {
		return err
	}
	s := sorter{x: x, pace: pace, buf: make([]byte, 0, min(int(p.size()), x.sizes.sorted+x.sizes.sorted/8))}
	s.begin(p.first)
	last := uint64(0)
	err = x.eachChange(p.first, p.next, gone, pace, func(rev uint64, key, change []byte) error {
		if change == nil {
			return nil
		}
		if len(s.buf) >= x.sizes.sorted && rev != last {
			if err := s.end(rev); err != nil {
				return err
			}
			s.begin(rev)
		}
		last = rev
		s.add(rev, key, change)
		return nil
	})
	if err == nil {
		err = s.end(p.next)
	}
	if err != nil {
		return err
	}
	lower, upper := p.bounds()
	err = x.change(func(b *pebble.Batch) error {
		i := x.mu.segments.at(p.first)
		x.mu.segments = slices.Replace(x.mu.segments, i, i+1, s.segments...)
		for _, r := range s.samples {
			if err := b.Set(r.key, r.value, nil); err != nil {
				return err
			}
		}
		if err := x.setLayout(b, x.layout.Load().Replace(p.first, p.next, s.runs...)); err != nil {
			return err
		}
		return b.DeleteRange(lower, upper, nil)
	})
	if err != nil {
		return err
	}
	return x.free(pace.ctx, p.size(), [2][]byte{lower, upper})
}

// sorter turns changes that arrive in the order of their revisions into runs.
type sorter struct {
	x    *Index
	pace *pacer

	segments []segment // the last one is being collected
	runs     []row.Run // those that have been written
	samples  []keyRow  // of those runs
	rows     []keyRow  // with user keys
	buf      []byte
}

func (s *sorter) begin(first uint64) {
	s.segments = append(s.segments, segment{first: first, settled: true, moved: true, unknown: true, changed: true})
	s.rows, s.buf = s.rows[:0], s.buf[:0]
}

func (s *sorter) add(rev uint64, key, change []byte) {
	s.segments[len(s.segments)-1].add(len(key) + len(change))
	from := len(s.buf)
	s.buf = append(binary.AppendUvarint(append(s.buf, key...), rev), change...)
	s.rows = append(s.rows, keyRow{s.buf[from : from+len(key)], s.buf[from+len(key):]})
}

// end writes the run whose revisions end before next.
func (s *sorter) end(next uint64) error {
	var id row.RunID
	if err := s.x.change(func(b *pebble.Batch) error {
		l := *s.x.layout.Load()
		l.LastID++
		id = l.LastID
		return s.x.setLayout(b, &l)
	}); err != nil {
		return err
	}
	slices.SortFunc(s.rows, func(a, b keyRow) int { return bytes.Compare(a.key, b.key) })
	w := s.x.newCopier(s.pace)
	var k []byte
	whole := &s.segments[len(s.segments)-1]
	for i, r := range s.rows {
		if i > 0 && bytes.Equal(r.key, s.rows[i-1].key) {
			return fmt.Errorf("%w: two compacted changes to %q seem to be needed", kv.ErrCorrupt, r.key)
		}
		rev, change, _ := row.SplitRunRow(r.value) // add has encoded it
		if sample, chosen := sampleRow(id, whole.size(), rev, r.key, len(r.key)+len(change)); chosen {
			s.samples = append(s.samples, sample)
		}
		k = id.AppendKey(k[:0], r.key)
		if err := w.put(k, r.value); err != nil {
			return err
		}
	}
	s.runs = append(s.runs, row.Run{ID: id, First: whole.first, Next: next})
	return w.flush()
}

// setLayout makes l the layout, and adds its row to b. It must be called from a function that change calls.
func (x *Index) setLayout(b *pebble.Batch, l *row.Layout) error {
	x.layout.Store(l)
	return b.Set(row.LayoutKey, l.Append(nil), nil)
}

// replaceRuns deletes the runs of a piece, except for those that replace them. It must be called like setLayout.
func (x *Index) replaceRuns(b *pebble.Batch, p *piece, runs ...row.Run) error {
	before := x.layout.Load()
	after := before.Replace(p.first, p.next, runs...)
	for _, r := range append([]row.Run{before.Merge}, before.Within(p.first, p.next)...) {
		if r.ID == row.InPlace || after.Uses(r.ID) {
			continue
		}
		lower, upper := r.ID.Bounds()
		first, next := r.ID.SampleBounds()
		if err := errors.Join(b.DeleteRange(lower, upper, nil), b.DeleteRange(first, next, nil)); err != nil {
			return err
		}
	}
	if before.Merge != after.Merge {
		if err := b.Delete(row.MergeKey, nil); err != nil {
			return err
		}
	}
	return x.setLayout(b, after)
}

// loadRuns loads the layout after the segments. The collector deletes the runs that the layout does not list, so the
// segments have to confirm it.
func (x *Index) loadRuns() error {
	l, err := row.ReadLayout(x.db)
	if err != nil {
		return err
	}
	x.layout.Store(l)
	listed, segments := 0, x.mu.segments
	for i := range len(segments) - 1 {
		s := &segments[i]
		runs := l.Within(s.first, segments[i+1].first)
		if s.moved != (len(runs) > 0) || s.moved && (runs[0].First != s.first || len(runs) > 1 && l.Merge.First != s.first) {
			return fmt.Errorf("%w: the layout has %d runs for the segment at revision %d", kv.ErrCorrupt, len(runs), s.first)
		}
		listed += len(runs)
	}
	if listed != len(l.Runs) {
		return fmt.Errorf("%w: the layout has %d runs, and the segments have %d", kv.ErrCorrupt, len(l.Runs), listed)
	}
	if !x.merging() {
		return nil
	}
	b, err := row.Get(x.db, row.MergeKey)
	if err == nil {
		x.merge, err = decodeMergeProgress(b)
	}
	return err
}
