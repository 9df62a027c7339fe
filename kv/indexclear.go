package kv

import (
	"context"
	"errors"
)

// Clear deletes all records, however many there are. It works in batches, and deletes each record with its index rows in one
// transaction. The table keeps its list of indexes. Records that are written while Clear runs may survive. If it fails, call it again.
func (t IndexedTable[T]) Clear(ctx context.Context) error {
	if err := t.validate(); err != nil {
		return err
	}
	began, err := freshRevision(ctx, t.Store)
	if err != nil {
		return err
	}
	copiesErr := t.removeCopies(ctx) // if the disk is full, deleting the records must still be tried
	err = inBatches(ctx, t.Store, All().under(t.Prefix), began, func(keys []string) error {
		err := t.deleteRecords(ctx, keys, recordWrite[T]{delete: true})
		if len(keys) == 1 && errors.Is(err, ErrTooLarge) && OutcomeOf(err) == OutcomeNotDone { // the record has too many rows
			err = t.deleteRecords(ctx, keys, recordWrite[T]{delete: true, leaveRows: true})
		}
		return err
	})
	if err == nil && copiesErr != nil {
		if err = t.removeCopies(ctx); errors.Is(err, ErrQuota) { // the copies are left to Build
			err = nil
		}
	}
	var listed []enlisted[T]
	if err == nil {
		err = t.Store.View(ctx, func(tx *ReadTx) error {
			l, err := t.readList(tx)
			if err == nil && !l.fresh {
				listed, err = t.enlistedIn(tx, l)
			}
			return err
		})
	}
	if err == nil { // the rows of such records, and of those that could not be decoded, are left
		err = t.check(ctx, listed, began, true, func(IndexProblem) bool { return true })
	}
	if err != nil {
		return withOutcome(err, OutcomeUnknown) // of the whole call, and not of its last batch
	}
	return nil
}

// deleteRecords applies deletion to each of the keys, which include Prefix.
func (t IndexedTable[T]) deleteRecords(ctx context.Context, keys []string, deletion recordWrite[T]) error {
	job := batchJob[struct{}]{store: t.Store, shared: []string{t.listKey()}, flags: t.isSweepFlag, do: func(tx *Tx, keys []string) ([]struct{}, error) {
		indexes, err := t.maintained(tx)
		for i := 0; i < len(keys) && err == nil; i++ {
			deletion.key = keys[i][len(t.Prefix):]
			_, _, err = t.apply(tx, indexes, &deletion)
		}
		return nil, err
	}}
	return t.evenIfFull(ctx, func(room deletionRoom) error {
		deletion.room = room
		_, err := job.run(ctx, keys)
		return err
	})
}
