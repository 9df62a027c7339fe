package store

import (
	"context"
	"errors"

	"github.com/replkv/replkv/store/internal/index"
)

// Erase removes all garbage, so that no file of the state contains a value that was deleted or
// overwritten before the compacted revision. It copies up to the whole state at a limited rate, and
// history is removed as usual in the meantime. It stops at a damaged state, and returns the Damage.
//
// Pass 0 as from. If Erase fails, a later call can resume with the number that it has returned.
func (s *Store) Erase(ctx context.Context, from uint64) (next uint64, err error) {
	ctx, cancel := s.janitor.bind(ctx)
	defer cancel()
	for next = from; ; next = 0 {
		err = s.janitor.with(ctx, func(ctx context.Context, e *database) error {
			if e.index.Compacted() == 0 {
				return nil
			}
			return e.index.Erase(ctx, &next, s.janitor.turnFor(ctx, e))
		})
		if !errors.Is(err, errReplaced) {
			return next, err
		}
	}
}

// turnFor runs steps between the janitor's own work, as long as e is the live engine and is intact.
func (j *janitor) turnFor(ctx context.Context, e *database) index.Turn {
	return func(step func() error) error {
		return j.ask(ctx, func(_ context.Context, live *database) error {
			if live != e {
				return index.Postponed(errReplaced)
			}
			if err := loadError(e.damage.Load()); err != nil {
				return index.Postponed(err)
			}
			return step()
		})
	}
}
