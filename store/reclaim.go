package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file returns the space of garbage to the file system. garbage.go decides which garbage.

// Reclaim frees disk space until at most 1/part of the state is garbage. The store does this by itself for
// a part of 2, so Reclaim is needed only if space is short. If part is 0, Reclaim removes all compacted
// history, and also waits for the files to be deleted.
func (s *Store) Reclaim(ctx context.Context, part int) error {
	return s.janitor.ask(ctx, func(ctx context.Context, e *database) error { return e.index.reclaim(ctx, part) })
}

// reclaim frees disk space until at most 1/part of the state is garbage. If part is 0, it removes all compacted
// history, and also waits for the files to be deleted.
func (x *index) reclaim(ctx context.Context, part int) error {
	if part == 0 {
		return x.reclaimAll(ctx)
	}
	if err := x.removeCompacted(ctx); err != nil {
		return err
	}
	return x.collect(ctx, part)
}

func (x *index) reclaimAll(ctx context.Context) error {
	if err := x.sweep(ctx); err != nil {
		return err
	}
	if err := x.compactRemoved(ctx); err != nil {
		return err
	}
	if err := x.collect(ctx, strictPart); err != nil {
		return err
	}
	return x.eng.AwaitDeletions(ctx)
}

// Sweep immediately removes all compacted history, and returns once it has been removed.
func (s *Store) Sweep() error {
	return s.janitor.ask(context.Background(), func(ctx context.Context, e *database) error { return e.index.sweep(ctx) })
}

// removeCompacted settles the history exactly up to the compacted revision.
func (x *index) removeCompacted(ctx context.Context) error {
	_, err := x.remove(ctx, x.compacted(), true)
	return err
}

// sweep removes every change that no reader needs.
func (x *index) sweep(ctx context.Context) error {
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

// collect takes steps until at most 1/part of the state is garbage.
func (x *index) collect(ctx context.Context, part int) error {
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
func (x *index) replace(ctx context.Context, p *piece, edge uint64) error {
	if err := x.rewrite(ctx, p, edge); err != nil {
		return err
	}
	from, to := p.bounds()
	return postponed(x.eng.Compact(ctx, from, to))
}

// compactRemoved makes Pebble drop the rows that have been deleted or overwritten.
func (x *index) compactRemoved(ctx context.Context) error {
	if err := x.eng.Flush(); err != nil {
		return err
	}
	x.dropped = 0
	return postponed(x.eng.Compact(ctx, []byte{0}, row.NumberKey(row.SpaceChange, x.eng.Removing()+1))) // later changes are all needed
}

// errPostponed marks an error that does not stop the store, such as a compaction that finds no space. The
// engine reports the serious errors of compactions itself.
var errPostponed = errors.New("state: compact")

func postponed(err error) error {
	if err == nil || errors.Is(err, kv.ErrClosed) {
		return err
	}
	return fmt.Errorf("%w: %w", errPostponed, err)
}
