package kv

import (
	"context"
	"errors"
)

// This file lets the deletion of a marked record pass in a full store, which refuses a transaction
// that sets the sweep flag. The record's first mark came with that flag or with a stale copy. A
// deletion relies on that only if it must, because a sweep of v0.5.0 keeps the rows of marked
// records.

// deletionMode is what a write assumes about the quota and the disks.
type deletionMode int

const (
	hasSpace deletionMode = iota
	// noSpace sets no flag for a marked record, and leaves its stale copy to removeCopies. The
	// writes in a caller's Update always assume it, because they have no second attempt.
	noSpace
)

// evenIfFull runs a deletion, and once more if the store is full.
func (t IndexedTable[T]) evenIfFull(ctx context.Context, remove func(deletionMode) error) error {
	err := remove(hasSpace)
	if !refusedWith(err, ErrQuota) {
		return err
	}
	if err := t.removeCopies(ctx, fromNow); err != nil && !errors.Is(err, ErrQuota) { // the quota allows this, but a full disk does not
		return withOutcome(err, OutcomeNotDone)
	}
	return remove(noSpace)
}
