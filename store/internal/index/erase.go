package index

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// This file removes all garbage, so that no file contains a value that was deleted or overwritten
// before the compacted revision. The usual collection only frees space, and may leave such a value
// in the files, and so in every backup, for good.
//
// A value can remain in four places, which an erasure clears in this order:
//
//  1. It is an obsolete change in a segment. The erasure copies the segment's other changes.
//  2. Its row is deleted, but no Pebble compaction has met the tombstone. The erasure compacts.
//  3. A compaction has kept the row for a snapshot. The erasure has Pebble write that table again.
//  4. The row is gone, but other rows keep its value file alive. The erasure copies those rows.
//
// Each part ends while the application keeps writing, because it leaves newer garbage to the next
// erasure.

// Turn calls step while no other garbage collection runs, and returns its result.
type Turn func(step func() error) error

type erasure struct {
	x    *Index
	ctx  context.Context
	turn Turn
}

// Erase removes all garbage, in short steps between which the janitor goes on with its other work.
// It skips the segments before the revision *next, and advances *next, so that a caller can resume
// an erasure that was interrupted.
func (x *Index) Erase(ctx context.Context, next *uint64, turn Turn) error {
	e := &erasure{x, ctx, turn}
	defer x.endErasure()
	if err := e.rewriteSegments(next); err != nil {
		return err
	}
	if err := e.compact(); err != nil {
		return err
	}
	if err := e.clearTables(x.eng.PinnedTables, e.touch); err != nil {
		return err
	}
	files, err := x.eng.WastefulFiles()
	if err != nil {
		return err
	}
	using := func() ([]engine.Span, error) { return x.eng.TablesUsing(files) }
	if err := e.clearTables(using, func(s engine.Span) error { return e.copyValues(s, files) }); err != nil {
		return err
	}
	return x.eng.AwaitDeletions(ctx)
}

// step calls work in a turn, and then rests for as long as that took. The pacer does not limit Pebble's
// flushes and compactions, whose writes delay the syncs of the raft log.
func (e *erasure) step(work func() error) error {
	var took time.Duration
	err := e.turn(func() error {
		began := time.Now()
		defer func() { took = time.Since(began) }()
		return e.x.discountCopies(work)
	})
	if err != nil {
		return err
	}
	wait.Pause(e.ctx, nil, took)
	return context.Cause(e.ctx)
}

func (e *erasure) pacer() *pacer {
	p := newPacer(e.ctx)
	p.erases = true
	return p
}

// sparesWriters returns an error if a copy of so many bytes would make the disk count as full, which
// refuses writes. If the disk is full already, the copy may use the reserve like any other that frees
// space.
func (r Space) sparesWriters(bytes int64) error {
	if r.Spare > 0 && r.Spare < bytes {
		return fmt.Errorf("%w to copy %d bytes, because the disk is nearly full", errNoSpace, bytes)
	}
	return nil
}

func (e *erasure) rewriteSegments(next *uint64) error {
	x := e.x
	var last uint64
	err := e.step(func() error {
		err := x.removeCompacted(e.ctx)
		_, _, last = x.pieces()
		return cmp.Or(err, x.uncleared)
	})
	for more := true; more && err == nil; {
		err = e.step(func() (err error) {
			more, err = x.rewriteNext(e.pacer(), next, last)
			return err
		})
	}
	return err
}

// rewriteNext continues the merge in progress, or else copies the first segment with garbage that has
// revisions between *next and last. It returns false if there was nothing to do.
func (x *Index) rewriteNext(pace *pacer, next *uint64, last uint64) (bool, error) {
	steps := 1
	if x.merging() {
		return true, x.finishMerge(pace, &steps)
	}
	settled, _, edge := x.pieces()
	for _, p := range settled {
		if p.gone == 0 || p.next <= *next || max(p.first, *next) > last {
			continue
		}
		if err := x.space().sparesWriters(min(p.live(), maxUnflushed)); err != nil { // a merge frees its input as it goes
			return false, err
		}
		if err := x.replace(pace, &p, edge, &steps); err != nil {
			return false, err
		}
		*next = p.next
		return true, nil
	}
	return false, nil
}

// compact needs its turn only for the preparation. Pebble may take minutes for the rows of all keys.
func (e *erasure) compact() error {
	var spans [][2][]byte
	err := e.step(func() (err error) {
		spans, err = e.x.prepareCompaction()
		return err
	})
	if err != nil {
		return err
	}
	return e.x.compactSpans(e.ctx, spans)
}

const (
	// A read can need a table while Pebble writes it again. Most reads are over by the next attempt.
	clearAttempts = 4
	clearPause    = time.Second
)

var errReadKeepsGarbage = fmt.Errorf("%w: a read that is in progress keeps deleted data", ErrPostponed)

// clearTables makes Pebble replace the tables that find returns, until there are none. overlay must
// write a row within a table's bounds, because Pebble does not compact a table of its last level alone.
func (e *erasure) clearTables(find func() ([]engine.Span, error), overlay func(engine.Span) error) error {
	for attempt := 0; ; attempt++ {
		tables, err := find()
		if err != nil || len(tables) == 0 {
			return err
		}
		if attempt == clearAttempts {
			return errReadKeepsGarbage
		}
		wait.Pause(e.ctx, nil, time.Duration(attempt)*clearPause)
		for _, t := range tables {
			if err := e.step(func() error { return e.replaceTable(t, overlay) }); err != nil {
				return err
			}
		}
	}
}

func (e *erasure) replaceTable(t engine.Span, overlay func(engine.Span) error) error {
	if err := overlay(t); err != nil {
		return err
	}
	return Postponed(e.x.eng.Compact(e.ctx, t.Lower, t.Upper))
}

// touch writes the first key of a table again as it is: with its row, or as deleted. Only the janitor
// changes such a key.
func (e *erasure) touch(t engine.Span) (err error) {
	var value []byte
	for _, v := range row.All(e.x.db, t.Lower, append(bytes.Clone(t.Lower), 0), &err) {
		value = append([]byte{}, v...)
	}
	if err != nil {
		return err
	}
	w := e.x.newBatchWriter(unpaced(e.ctx))
	if err := w.put(t.Lower, value); err != nil {
		return err
	}
	return w.commit()
}

// copyValues writes the rows of a table again whose values are in one of the files. Copying its other
// rows too would leave unused values in their files, for the next erasure to find.
func (e *erasure) copyValues(t engine.Span, files engine.ValueFiles) (err error) {
	size, err := e.x.eng.SizeBetween(t.Lower, t.Upper)
	space := e.x.space()
	if err = cmp.Or(err, space.sparesWriters(size), space.mayFree(size)); err != nil {
		return err
	}
	w := e.x.newBatchWriter(e.pacer())
	copyRow := func(k []byte, it *pebble.Iterator) error {
		if !files.Has(it) {
			return w.skip()
		}
		value, err := row.ReadValue(it)
		if err != nil {
			return err
		}
		return w.put(k, value)
	}
	for k, it := range row.Keys(e.x.db, t.Lower, t.Upper, &err) {
		if err := copyRow(k, it); err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	if err := w.commit(); err != nil {
		return err
	}
	return e.touch(t) // the table may refer to the files only with rows that newer tables hide
}
