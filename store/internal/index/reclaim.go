package index

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// This file returns the space of garbage to the file system. garbage.go decides which garbage.

// Reclaim frees disk space until at most 1/part of the state is garbage. If part is 0, it removes
// all compacted history, and also waits for the files to be deleted.
func (x *Index) Reclaim(ctx context.Context, part int) error {
	if part == 0 {
		return x.reclaimAll(ctx)
	}
	if err := x.removeCompacted(ctx); err != nil {
		return err
	}
	if err := x.collect(ctx, part, math.MaxInt); err != nil || x.uncleared == nil {
		return err
	}
	if err := x.removeCompacted(ctx); err != nil { // there may be space by now
		return err
	}
	return x.uncleared
}

func (x *Index) reclaimAll(ctx context.Context) error {
	var skipped error
	if err := exceptNoSpace(x.Sweep(ctx), &skipped); err != nil {
		return err
	}
	if err := x.compactRemoved(ctx); err != nil {
		return err
	}
	if err := x.collect(ctx, strictPart, math.MaxInt); err != nil {
		return err
	}
	return cmp.Or(x.eng.AwaitDeletions(ctx), skipped)
}

// removeCompacted settles the history exactly up to the compacted revision.
func (x *Index) removeCompacted(ctx context.Context) error {
	_, err := x.Remove(ctx, x.Compacted(), true)
	return err
}

// Sweep removes every change that no reader needs.
func (x *Index) Sweep(ctx context.Context) error {
	if err := x.removeCompacted(ctx); err != nil {
		return err
	}
	steps, skipped := math.MaxInt, x.uncleared
	if err := exceptNoSpace(x.finishMerge(unpaced(ctx), &steps), &skipped); err != nil {
		return err
	}
	settled, _, edge := x.pieces()
	for i := range settled {
		if p := &settled[i]; p.gone > 0 {
			if err := exceptNoSpace(x.replace(unpaced(ctx), p, edge, &steps), &skipped); err != nil {
				return err
			}
		}
	}
	return skipped
}

// Collect takes steps until at most 1/UsualPart of the state is garbage. It leaves most of a long
// merge to later calls, so that history is removed meanwhile.
func (x *Index) Collect(ctx context.Context) error {
	return exceptNoSpace(x.collect(ctx, UsualPart, 16), new(error)) // the next round tries again
}

// collect takes steps until at most 1/part of the state is garbage, or the rest would take more
// than mergeSteps steps of a merge.
func (x *Index) collect(ctx context.Context, part, mergeSteps int) error {
	if l := x.layout.Load(); part > UsualPart && x.merging() && x.merge.held > 0 && !x.space().held() { // the merge may be waiting for space
		if err := x.release(unpaced(ctx), l.Within(l.Merge.First, l.Merge.Next)); err != nil {
			return err
		}
	}
	c := newCollector(part, &x.sizes)
	c.gathered = x.gathered
	var skipped error
	for {
		settled, recent, edge := x.pieces()
		files, err := x.eng.Usage(edge, x.layout.Load())
		if err != nil {
			return err
		}
		files.Obsolete += x.dropped
		if c.tidyBudget = x.space().budget(toTidy); c.tidyBudget < maxGathered*splitTable {
			files.Kept = nil
		}
		switch step, p := c.next(settled, recent, files); step {
		case stepNone:
			return skipped
		case stepCompact:
			err = x.compactRemoved(ctx)
		case stepMeasure:
			err = x.measure(ctx, p, edge)
		case stepRewrite:
			err = x.replace(unpaced(ctx), p, edge, &mergeSteps)
		case stepGather:
			err = x.gather(ctx, p.first, p.next)
		}
		if err := exceptNoSpace(err, &skipped); err != nil {
			return err
		}
	}
}

// maxUnflushed is two memtables of the largest default size.
const maxUnflushed = 64 << 20

// replace copies the needed changes of a segment, and frees its old files. So the free space that
// collect needs does not grow with the state. See finishMerge for steps.
func (x *Index) replace(pace *pacer, p *piece, edge uint64, steps *int) error {
	if p.moved {
		return x.replaceRun(pace, p, steps)
	}
	if x.space().mayFree(p.size()+maxUnflushed) != nil { // the memtables are written with the copy, so they must count
		if err := x.eng.Flush(); err != nil {
			return err
		}
	}
	if err := x.measureIfTight(pace.ctx, p, edge, x.space().budget(toFree)); err != nil {
		return err
	}
	space := x.space()
	if err := x.mayRewrite(space, p, 0); err != nil {
		return err
	}
	if x.permitsRuns() && space.outlasts(p.live()) && p.movable() && p.live() > x.sizes.slack/4 { // it would soon be copied again
		if lasting, err := x.lasting(p, edge); err != nil {
			return err
		} else if lasting {
			return x.move(pace, p, edge)
		}
	}
	if err := x.rewrite(pace, p, edge); err != nil {
		return err
	}
	from, to := p.bounds()
	return Postponed(x.eng.Compact(pace.ctx, from, to))
}

// measureIfTight measures p, unless it would fit into the budget even if its garbage were tiny. The
// estimate of p.live is far too low if many of the changes that are gone are deletions.
func (x *Index) measureIfTight(ctx context.Context, p *piece, edge uint64, budget int64) error {
	if p.gone == p.measured.gone || p.size()-p.measured.bytes < budget {
		return nil
	}
	err := x.measure(ctx, p, edge)
	*p, _ = x.pieceAt(p.first)
	return err
}

// mayRewrite applies the rule for space to a piece in place. Segments count bytes before
// compression, so it looks at the piece's own files before it refuses. tombstoneBytes is what the
// deletion of its obsolete changes writes, as far as known.
func (x *Index) mayRewrite(space Space, p *piece, tombstoneBytes int64) error {
	need := p.live() + tombstoneBytes
	if p.gone < p.changes {
		need += p.size() / 32 // a measurement only takes samples
	}
	if space.mayFree(need) == nil {
		return nil
	}
	onDisk, err := x.eng.SizeBetween(p.bounds())
	return cmp.Or(err, space.mayFree(min(need, onDisk)))
}

func (x *Index) replaceRun(pace *pacer, p *piece, steps *int) error {
	if err := x.finishMerge(pace, steps); err != nil || x.merging() {
		return err
	}
	now, _ := x.pieceAt(p.first) // that merge may have been its own
	if now.gone == 0 {
		return nil
	}
	space := x.space()
	if err := space.mayFree(spaceForMerge(space, now.live())); err != nil {
		return err
	}
	if err := x.beginMerge([]piece{now}); err != nil {
		return err
	}
	return x.finishMerge(pace, steps)
}

// gather writes the changes from revision first up to next again, so that they take fewer files.
func (x *Index) gather(ctx context.Context, first, next uint64) error {
	if _, err := x.copyInPlace(unpaced(ctx), first, next, nil); err != nil {
		return err
	}
	if err := x.eng.Compact(ctx, row.NumberKey(row.SpaceChange, first), row.NumberKey(row.SpaceChange, next)); err != nil {
		return Postponed(err)
	}
	files, err := x.eng.Usage(first-1, x.layout.Load())
	if again := nextToGather(slices.DeleteFunc(files.Kept, func(t engine.KeptTable) bool { return t.Last >= next }), first); again != nil {
		x.gathered = next // Pebble has split them again
	}
	return err
}

// free returns the space of ranges of rows that have just been deleted. If their size is small, it
// leaves that to the collector.
func (x *Index) free(ctx context.Context, size int64, spans ...[2][]byte) error {
	if size < 1<<20 {
		x.dropped += size
		return nil
	}
	return x.compactSpans(ctx, spans)
}

func (x *Index) compactSpans(ctx context.Context, spans [][2][]byte) error {
	for _, s := range spans {
		if err := x.eng.Compact(ctx, s[0], s[1]); err != nil {
			return Postponed(err)
		}
	}
	return nil
}

// compactRemoved makes Pebble drop the rows that have been deleted or overwritten, and the runs
// that the layout does not list.
func (x *Index) compactRemoved(ctx context.Context) error {
	spans, err := x.prepareCompaction()
	if err != nil {
		return err
	}
	if err := x.compactSpans(ctx, spans); err != nil {
		return err
	}
	x.tombstones = 0
	return nil
}

// prepareCompaction returns the ranges that compactRemoved must compact, if there is space for that.
func (x *Index) prepareCompaction() ([][2][]byte, error) {
	if err := x.eng.Flush(); err != nil {
		return nil, err
	}
	x.dropped = 0
	files, err := x.eng.Usage(0, x.layout.Load())
	if err != nil {
		return nil, err
	}
	if space := x.space(); space.held() { // otherwise, Pebble frees each table soon after it has copied it
		if err := space.mayFree(files.Compactable - files.Obsolete); err != nil {
			return nil, err
		}
	}
	for _, s := range files.Unused {
		b := x.db.NewBatch()
		if err := errors.Join(b.DeleteRange(s[0], s[1], nil), x.eng.Commit(b)); err != nil {
			return nil, err
		}
	}
	old := [2][]byte{{0}, row.NumberKey(row.SpaceChange, x.eng.Removing()+1)} // later changes are all needed
	return append(files.Unused, old), nil
}

// FlushDue reports whether enough rows have been removed to be worth a flush. Pebble frees their
// space only after one.
func (x *Index) FlushDue() bool { return x.dropped > x.sizes.slack/4 }

// FlushRemoved flushes the engine, which ends FlushDue.
func (x *Index) FlushRemoved() error {
	x.dropped = 0
	return x.eng.Flush()
}

// ErrPostponed marks an error that does not stop the store, such as a compaction that finds no
// space. The engine reports the serious errors of compactions itself.
var ErrPostponed = errors.New("state: compact")

// Postponed wraps err in ErrPostponed, unless it is nil or kv.ErrClosed.
func Postponed(err error) error {
	if err == nil || errors.Is(err, kv.ErrClosed) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrPostponed, err)
}
