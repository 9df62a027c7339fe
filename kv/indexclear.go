package kv

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/replkv/replkv/internal/base/walk"
)

// Clear deletes each record that exists when it begins, however many there are, and however often
// they are written. Records that are created while it runs may survive, with their index rows. The
// table keeps its list of indexes, and the keys of locks stay; see [Table].
//
// It works in batches, and deletes each record with its index rows in one transaction. Only the
// rows of a record that is written all the time are removed after the record, and Count includes
// them until then. If Clear fails, call it again.
//
// Clear returns ErrInvalidArgument if the table's Prefix ends in a letter or a digit, because the
// keys of another table could begin with it.
func (t IndexedTable[T]) Clear(ctx context.Context) error {
	if err := cmp.Or(t.validate(), checkPrefixEnd("Clear", t.Prefix)); err != nil {
		return err
	}
	began, err := freshRevision(ctx, t.Store)
	if err != nil {
		return err
	}
	if err := t.clear(ctx, began); err != nil {
		return withOutcome(err, OutcomeUnknown) // of the whole call, and not of its last batch
	}
	return nil
}

func (t IndexedTable[T]) clear(ctx context.Context, began Revision) error {
	copiesLeft := t.removeCopies(ctx, began) != nil // if the disk is full, deleting the records must still be tried
	err := t.inRecordBatches(ctx, began, func(keys []string) error {
		_, err := t.deleteRecords(ctx, keys, recordWrite[T]{delete: true}, nil)
		return err
	})
	if err != nil {
		return err
	}
	err = t.inRecordBatches(ctx, began, func(keys []string) error {
		copiesLeft = true // a writer of v0.5.0 may have made one
		return t.deleteBusy(ctx, keys, began)
	})
	if err != nil {
		return err
	}
	if copiesLeft {
		if err := t.removeCopies(ctx, fromNow); err != nil && !errors.Is(err, ErrQuota) { // otherwise they are left to Build
			return err
		}
	}
	return t.removeLeftRows(ctx)
}

// inRecordBatches is like inBatches for the table's keys, except those of locks.
func (t IndexedTable[T]) inRecordBatches(ctx context.Context, began Revision, do func(keys []string) error) error {
	return eachBatch(ctx, t.Store, All().under(t.Prefix), began, func(items []Item) error {
		keys := keysOf(slices.DeleteFunc(items, mayBeLock))
		if len(keys) == 0 {
			return nil
		}
		return walk.Divide(keys, blamesWrites, do)
	})
}

// deleteBusy deletes those of the keys that have existed since began, in a transaction that no
// write of them can disturb. So it cannot know their rows, and leaves those to removeLeftRows.
func (t IndexedTable[T]) deleteBusy(ctx context.Context, keys []string, began Revision) error {
	return t.evenIfFull(ctx, func(mode deletionMode) error {
		return updateMany(ctx, t.Store, len(keys), append([]string{t.listKey()}, keys...), func(tx *Tx) error {
			indexes, err := t.maintained(tx)
			for i := 0; i < len(keys) && err == nil; i++ {
				var old Item
				old, err = optional(snapshotTx{&tx.ReadTx}.Get(keys[i]))
				if old.Key != "" && (old.CreateRevision <= began || began == 0) {
					err = t.deleteAnyVersion(tx, indexes, old, mode)
				}
			}
			return err
		})
	})
}

// deleteAnyVersion deletes a record and its marks, even if it is written before tx commits. The key
// of old includes Prefix.
func (t IndexedTable[T]) deleteAnyVersion(tx *Tx, indexes upkeep[T], old Item, mode deletionMode) error {
	tx.requireAlive(old)
	err := tx.Delete(old.Key)
	old.Key = old.Key[len(t.Prefix):]
	for _, x := range indexes.declared {
		if x.lags && err == nil {
			err = tx.Delete(t.markPrefix(x.Name) + old.Key)
		}
	}
	for _, x := range indexes.unknown {
		if err == nil {
			err = t.mark(tx, indexes.list, x, &recordWrite[T]{key: old.Key, delete: true, mode: mode}, old, nil)
		}
	}
	return err
}

// removeLeftRows removes the rows of deleted records that were busy, could not be decoded, or had
// too many rows. A writer may have created those rows after Clear began.
func (t IndexedTable[T]) removeLeftRows(ctx context.Context) error {
	var listed []enlisted[T]
	now, err := t.Store.Update(ctx, func(tx *Tx) error { // a wrapper could make a View stale
		listed = nil
		l, err := t.readList(tx)
		if err == nil && !l.fresh {
			listed, err = t.enlistedIn(tx, l)
		}
		return err
	})
	if err != nil {
		return err
	}
	return t.checkRows(ctx, listed, now, true, func(IndexProblem) bool { return true })
}
