package kv

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// Build adds the declared indexes that the table does not have yet, and fills them from its records.
// The table can be read and written meanwhile. From the moment that Build begins, programs that do not
// declare these indexes cannot write to the table (ErrUnknownIndex).
//
// Build returns immediately if all indexes are ready, so you can call it whenever your program starts,
// on any number of members. If it fails, call it again. It returns a *UniqueError if two records have the
// same value in a new unique index, and an error if a record cannot be decoded. The index is not ready
// until you have changed these records, which Verify lists.
func (t IndexedTable[T]) Build(ctx context.Context) error { return t.build(ctx, false) }

// Rebuild is like Build, but also repairs the indexes that are ready. It writes only the rows that
// are wrong or missing, and lookups keep working meanwhile. It cannot repair duplicates in a unique
// index, or records that cannot be decoded. It returns the first of these after it has repaired the rest.
func (t IndexedTable[T]) Rebuild(ctx context.Context) error { return t.build(ctx, true) }

func (t IndexedTable[T]) build(ctx context.Context, all bool) error {
	todo, err := t.enlist(ctx)
	if !all {
		todo = slices.DeleteFunc(todo, func(x listedIndex) bool { return x.Ready })
	}
	if err != nil || len(todo) == 0 {
		return err
	}
	var first error
	broken := map[string]bool{}
	err = t.check(ctx, todo, true, func(p IndexProblem) bool {
		if p.unrepaired {
			first, broken[p.Index] = cmp.Or(first, p.Err), true
		}
		return true
	})
	if err != nil {
		return err
	}
	_, err = t.Store.Update(ctx, func(tx *Tx) error {
		l, err := t.stillListed(tx, todo)
		if err != nil {
			return err
		}
		changed := false
		for _, x := range todo {
			if x := l.find(x.Name); !x.Ready && !broken[x.Name] && !broken[""] {
				x.Ready, changed = true, true
			}
		}
		if !changed {
			return nil
		}
		return t.writeList(tx, l)
	})
	return cmp.Or(err, first)
}

// enlist adds the declared indexes to the list, and returns its entries.
func (t IndexedTable[T]) enlist(ctx context.Context) (entries []listedIndex, err error) {
	_, err = t.Store.Update(ctx, func(tx *Tx) error {
		l, err := t.readList(tx)
		if err != nil {
			return err
		}
		if _, err := t.listed(l); err != nil {
			return err
		}
		changed := l.fresh
		for _, x := range t.Indexes {
			if l.find(x.Name) == nil {
				l.Indexes, changed = append(l.Indexes, listedIndex{Name: x.Name, Unique: x.Unique, Added: tx.Revision()}), true
			}
		}
		if entries = l.Indexes; !changed {
			return nil
		}
		return t.writeList(tx, l)
	})
	return entries, err
}

// stillListed returns the list, or an error if one of the indexes has been dropped. Writers may have
// ignored that index for a while, even if it was added again.
func (t IndexedTable[T]) stillListed(tx *Tx, indexes []listedIndex) (*indexList, error) {
	l, err := t.readList(tx)
	if err != nil {
		return nil, err
	}
	for _, x := range indexes {
		if now := l.find(x.Name); now == nil || now.Added != x.Added {
			return nil, notDone("", fmt.Errorf("%w: index %q of table %q has been dropped", ErrIndexNotReady, x.Name, t.Prefix))
		}
	}
	return l, nil
}

// DropIndex removes an index and its rows. The program does not have to declare the index. Programs
// that still do can write to the table, but their Build would add the index again. It is not an error if
// the index does not exist, so you can repeat a call that has failed.
func (t IndexedTable[T]) DropIndex(ctx context.Context, name string) error {
	if err := validateIndexName(name); err != nil {
		return err
	}
	_, err := t.Store.Update(ctx, func(tx *Tx) error {
		l, err := t.readList(tx)
		if err != nil || l.find(name) == nil {
			return err
		}
		l.Indexes = slices.DeleteFunc(l.Indexes, func(x listedIndex) bool { return x.Name == name })
		return t.writeList(tx, l)
	})
	if err != nil {
		return err
	}
	return inBatches(ctx, t.Store, Prefix(t.rowPrefix(name)), func(keys []string) error {
		_, err := t.Store.Update(ctx, func(tx *Tx) error {
			l, err := t.readList(tx)
			if err == nil && !l.fresh && l.find(name) != nil {
				err = notDone("DropIndex", fmt.Errorf("%w: index %q has been added again", ErrConflict, name))
			}
			for i := 0; i < len(keys) && err == nil; i++ {
				err = tx.Delete(keys[i])
			}
			return err
		})
		return err
	})
}
