package kv

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/replkv/replkv/internal/base/walk"
)

// This file removes the stale copies that the library writes up to v0.5.0. A copy would outlive its
// record, and keep the encryption that the record once had. The sweep flag takes its place, which
// those releases understand, too.

// removeCopies removes the copies that exist at began, even of indexes that are not declared or
// listed.
func (t IndexedTable[T]) removeCopies(ctx context.Context, began Revision) error {
	prefix := t.indexPrefix() + "stale/"
	return eachBatch(ctx, t.Store, Prefix(prefix), began, func(items []Item) error {
		byIndex := map[string][]Item{}
		for _, item := range items {
			if name, record, _ := strings.Cut(item.Key[len(prefix):], "/"); record != "" {
				byIndex[name] = append(byIndex[name], item)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(byIndex)) {
			replace := func(copies []Item) error { return t.replaceCopies(ctx, name, copies) }
			if err := walk.Divide(byIndex[name], blamesWrites, replace); err != nil {
				return err
			}
		}
		return nil
	})
}

// replaceCopies replaces copies of one index with its sweep flag. It does not depend on their
// records, which may be busy. Its condition shows that the index still lags, and gives the
// transaction a form that the quota lets pass.
func (t IndexedTable[T]) replaceCopies(ctx context.Context, name string, copies []Item) error {
	txn := Txn{If: []Compare{RevisionIs(copies[0].Key, copies[0].ModRevision)}}
	for _, item := range copies {
		txn.Then = append(txn.Then, DeleteOp(Key(item.Key)))
	}
	txn.Then = append(txn.Then, SetOp(t.sweepFlag(name), nil))
	_, err := commitOrConflict(ctx, t.Store, txn)
	if len(copies) == 1 && errors.Is(err, ErrConflict) { // that copy is gone
		return nil
	}
	return err
}

type staleCopy struct {
	index string
	item  Item
}

// evenIfCopied calls commit for w. While that is too large, it removes a copy of the record
// separately, which saves a step.
func (t IndexedTable[T]) evenIfCopied(ctx context.Context, w *recordWrite[T], commit func() error) error {
	for {
		w.staleCopy = nil
		err := commit()
		if w.staleCopy == nil || !refusedWith(err, ErrTooLarge) {
			return err
		}
		if err := t.replaceCopies(ctx, w.staleCopy.index, []Item{w.staleCopy.item}); err != nil {
			return withOutcome(err, OutcomeNotDone)
		}
	}
}

// deleteCopies deletes the copies of a record whose rows are left to Rebuild.
func (t IndexedTable[T]) deleteCopies(tx *Tx, l *indexList, record string) error {
	for _, x := range l.Indexes {
		key := t.stalePrefix(x.Name) + record
		if x.Ready || !keyFits(tx, key) {
			continue
		}
		if err := tx.Delete(key); err != nil {
			return err
		}
	}
	return nil
}
