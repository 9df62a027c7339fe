package index

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file returns the space of garbage to the file system. garbage.go decides which garbage.

// Reclaim frees disk space until at most 1/part of the state is garbage. If part is 0, it removes all compacted
// history, and also waits for the files to be deleted.
func (x *Index) Reclaim(ctx context.Context, part int) error {
	if part == 0 {
		return x.reclaimAll(ctx)
	}
	if err := x.removeCompacted(ctx); err != nil {
		return err
	}
	return x.Collect(ctx, part)
}

func (x *Index) reclaimAll(ctx context.Context) error {
	if err := x.Sweep(ctx); err != nil {
		return err
	}
	if err := x.compactRemoved(ctx); err != nil {
		return err
	}
	if err := x.Collect(ctx, strictPart); err != nil {
		return err
	}
	return x.eng.AwaitDeletions(ctx)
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
	settled, _, edge := x.pieces()
	for i := range settled {
		if p := &settled[i]; p.gone > 0 {
			if err := x.replace(ctx, p, edge); err != nil {
				return err
			}
		}
	}
	return nil
}

// Collect takes steps until at most 1/part of the state is garbage.
func (x *Index) Collect(ctx context.Context, part int) error {
	c := newCollector(part, &x.sizes)
	for {
		settled, recent, edge := x.pieces()
		files, err := x.eng.Usage(edge)
		if err != nil {
			return err
		}
		files.Obsolete += x.dropped
		switch step, p := c.next(settled, recent, files); step {
		case stepNone:
			return nil
		case stepCompact:
			err = x.compactRemoved(ctx)
		case stepMeasure:
			err = x.measure(ctx, p, edge)
		case stepRewrite:
			err = x.replace(ctx, p, edge)
		}
		if err != nil {
			return err
		}
	}
}

// replace rewrites a segment, and frees its old files. So the free space that collect needs does not grow with
// the state.
func (x *Index) replace(ctx context.Context, p *piece, edge uint64) error {
	if err := x.rewrite(ctx, p, edge); err != nil {
		return err
	}
	from, to := p.bounds()
	return Postponed(x.eng.Compact(ctx, from, to))
}

// compactRemoved makes Pebble drop the rows that have been deleted or overwritten.
func (x *Index) compactRemoved(ctx context.Context) error {
	if err := x.eng.Flush(); err != nil {
		return err
	}
	x.dropped = 0
	return Postponed(x.eng.Compact(ctx, []byte{0}, row.NumberKey(row.SpaceChange, x.eng.Removing()+1))) // later changes are all needed
}

// FlushDue reports whether enough rows have been removed to be worth a flush. Pebble frees their space only after one.
func (x *Index) FlushDue() bool { return x.dropped > x.sizes.slack/4 }

// FlushRemoved flushes the engine, which ends FlushDue.
func (x *Index) FlushRemoved() error {
	x.dropped = 0
	return x.eng.Flush()
}

// ErrPostponed marks an error that does not stop the store, such as a compaction that finds no space. The
// engine reports the serious errors of compactions itself.
var ErrPostponed = errors.New("state: compact")

// Postponed wraps err in ErrPostponed, unless it is nil or kv.ErrClosed.
func Postponed(err error) error {
	if err == nil || errors.Is(err, kv.ErrClosed) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrPostponed, err)
}
