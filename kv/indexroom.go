package kv

import (
	"context"
	"errors"
)

// This file lets the deletion of a marked record pass in a full store, which refuses a transaction that sets the sweep flag.
// The record's first mark came with that flag or with a stale copy. A deletion relies on that only if it must, because a
// sweep of v0.5.0 keeps the rows of marked records.

// deletionRoom is what a deletion assumes about the quota and the disks.
type deletionRoom int

const (
	hasRoom     deletionRoom = iota
	unknownRoom              // it has no second attempt, so it sets the flag only if it sees the need
	noRoom                   // it leaves a stale copy to removeCopies
)

// evenIfFull runs a deletion, and once more if the store is full.
func (t IndexedTable[T]) evenIfFull(ctx context.Context, remove func(deletionRoom) error) error {
	err := remove(hasRoom)
	if !errors.Is(err, ErrQuota) || OutcomeOf(err) != OutcomeNotDone {
		return err
	}
	if err := t.removeCopies(ctx); err != nil && !errors.Is(err, ErrQuota) { // the quota allows this, but a full disk does not
		return withOutcome(err, OutcomeNotDone)
	}
	return remove(noRoom)
}

// sparesFlag reports whether the deletion of old goes without the sweep flag of an index that is not declared.
func (t IndexedTable[T]) sparesFlag(tx *Tx, name string, old Item, room deletionRoom) (bool, error) {
	if room == hasRoom {
		return false, nil
	}
	mark, err := optional(tx.Get(t.markPrefix(name) + old.Key))
	if err != nil || mark.Key == "" {
		return false, err
	}
	if room == noRoom {
		return true, nil
	}
	from := snapshotTx{&tx.ReadTx} // only a write of the record creates a copy, and all writers set the flag
	stale, err := optional(from.Get(t.stalePrefix(name) + old.Key))
	if err != nil || stale.Key != "" {
		return false, err
	}
	if mark.CreateRevision <= old.CreateRevision { // the record has never got its rows
		return true, nil
	}
	flag, err := optional(from.Get(t.sweepFlag(name)))
	return flag.Key != "", err
}
