package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// This file returns the space of garbage to the file system. garbage.go decides which garbage.

// Reclaim frees disk space until at most 1/part of the state is garbage. The store does this by itself for
// a part of 2, so Reclaim is needed only if space is short. If part is 0, Reclaim removes all compacted
// history, and also waits for the files to be deleted.
func (s *Store) Reclaim(ctx context.Context, part int) error {
	return s.janitor.ask(ctx, func(ctx context.Context, e *engine) error {
		if part == 0 {
			return e.reclaimAll(ctx)
		}
		if err := e.removeCompacted(ctx); err != nil {
			return err
		}
		return e.collect(ctx, part)
	})
}

func (e *engine) reclaimAll(ctx context.Context) error {
	if err := e.sweep(ctx); err != nil {
		return err
	}
	if err := e.compactRemoved(ctx); err != nil {
		return err
	}
	if err := e.collect(ctx, strictPart); err != nil {
		return err
	}
	return e.awaitDeletions(ctx)
}

// Sweep immediately removes all compacted history, and returns once it has been removed.
func (s *Store) Sweep() error {
	return s.janitor.ask(context.Background(), func(ctx context.Context, e *engine) error { return e.sweep(ctx) })
}

// removeCompacted settles the history exactly up to the compacted revision.
func (e *engine) removeCompacted(ctx context.Context) error {
	_, err := e.index.remove(ctx, e.index.compacted(), true)
	return err
}

// sweep removes every change that no reader needs.
func (e *engine) sweep(ctx context.Context) error {
	if err := e.removeCompacted(ctx); err != nil {
		return err
	}
	settled, _, edge := e.index.pieces()
	for i := range settled {
		if p := &settled[i]; p.gone > 0 {
			if err := e.replace(ctx, p, edge); err != nil {
				return err
			}
		}
	}
	return nil
}

// collect takes steps until at most 1/part of the state is garbage.
func (e *engine) collect(ctx context.Context, part int) error {
	x := e.index
	c := newCollector(part, &x.sizes)
	for {
		settled, recent, edge := x.pieces()
		files, err := e.usage(edge)
		if err != nil {
			return err
		}
		files.obsolete += x.dropped
		switch step, p := c.next(settled, recent, files); step {
		case stepNone:
			return nil
		case stepCompact:
			err = e.compactRemoved(ctx)
		case stepMeasure:
			err = x.measure(ctx, p, edge)
		case stepRewrite:
			err = e.replace(ctx, p, edge)
		}
		if err != nil {
			return err
		}
	}
}

// replace rewrites a segment, and frees its old files. So the free space that collect needs does not grow with
// the state.
func (e *engine) replace(ctx context.Context, p *piece, edge uint64) error {
	if err := e.index.rewrite(ctx, p, edge); err != nil {
		return err
	}
	from, to := p.bounds()
	return postponed(e.compact(ctx, from, to))
}

// compactRemoved makes Pebble drop the rows that have been deleted or overwritten.
func (e *engine) compactRemoved(ctx context.Context) error {
	if err := e.flush(false); err != nil {
		return err
	}
	e.index.dropped = 0
	return postponed(e.compact(ctx, []byte{0}, row.NumberKey(row.SpaceChange, uint64(e.removing.Load())+1))) // later changes are all needed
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

// deletionPatience is how long awaitDeletions waits. A reader may need old files for much longer.
const deletionPatience = 2 * time.Second

// awaitDeletions waits until Pebble has deleted the files that compactions have replaced.
func (e *engine) awaitDeletions(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < deletionPatience; {
		if err := e.measureNow(); err != nil {
			return err
		}
		if live := e.live.Load(); e.files.total.Load() < live+live/64+256<<10 { // the manifest is not live
			break
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}
