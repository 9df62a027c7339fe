package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/replkv/replkv/internal/base/sealed"
)

// Build adds the declared indexes that the table does not have yet, and fills them from its
// records. The table can be read and written meanwhile, also by programs that do not declare these
// indexes. Only a unique index refuses their writes (ErrUnknownIndex), from shortly before Build
// returns. Until Build has completed a unique index, programs that declare it cannot give a record a
// new value of it (ErrIndexNotReady). Index.Dormant avoids both refusals.
//
// Build goes through the records that exist when it begins. Lookups find later records, too, because
// their writers index or mark them. It also removes the copies of records that the library keeps up
// to v0.5.0 for indexes that a writer does not declare.
//
// Build returns immediately if all indexes are ready, so you can call it whenever your program
// starts, on any number of members. If it fails, call it again. If two records have the same value
// in a new unique index, it drops that index again, and returns a *UniqueError. If a record cannot
// be decoded, no new index becomes ready. Verify lists all these records.
//
// A writer that does not declare an index only marks each record that it writes, and leaves the
// record's old index rows behind. Build adds the marked records, except those that are marked while
// it runs. It finds the old rows by watching the store's history of those writes. If that history is
// gone, Build reads the whole index and its records once.
//
// Clear also removes the copies of records that v0.5.0 has kept. Writing or deleting a record
// removes its own copy, though not always within an Update. On a full disk, or without permission
// to write IndexPrefix, copies may stay without an error.
func (t IndexedTable[T]) Build(ctx context.Context) error { return t.build(ctx, false) }

// Rebuild is like Build, but also repairs the indexes that are ready. It writes only the rows that
// are wrong or missing, and lookups keep working meanwhile. It cannot repair duplicates in a unique
// index, or records that cannot be decoded. It returns the first of these after it has repaired the
// rest. It may miss a write that bypasses the indexes while it runs.
func (t IndexedTable[T]) Rebuild(ctx context.Context) error { return t.build(ctx, true) }

// enlisted is a declared index that is in the list.
type enlisted[T any] struct {
	boundIndex[T]
	indexState
}

// buildAttempts allows for other replicas that drop an index meanwhile, for example because they
// have found duplicates first.
const buildAttempts = 5

func (t IndexedTable[T]) build(ctx context.Context, all bool) (err error) {
	for range buildAttempts {
		if err = t.buildOnce(ctx, all); !errors.Is(err, errDropped) {
			break
		}
	}
	return err
}

func (t IndexedTable[T]) buildOnce(ctx context.Context, all bool) error {
	indexes, listedAt, err := t.enlist(ctx)
	if err != nil {
		return err
	}
	// A program must be able to start if it may only read, or in order to free a full disk.
	if err := t.removeCopies(ctx, listedAt); err != nil && !errors.Is(err, ErrPermissionDenied) && !errors.Is(err, ErrQuota) {
		return err
	}
	unchecked := slices.DeleteFunc(slices.Clone(indexes), func(x enlisted[T]) bool { return x.Built && !all })
	var first error
	broken := map[string]error{}
	err = t.check(ctx, unchecked, listedAt, true, func(p IndexProblem) bool {
		if p.unrepaired && sealed.NeedsOtherKeys(p.Err) {
			first = p.Err
			return false // this process must not decide about an index whose records it cannot read
		}
		if p.unrepaired {
			first, broken[p.Index] = cmp.Or(first, p.Err), p.Err
		}
		return true
	})
	if err == errLeft {
		return first
	}
	for _, x := range indexes {
		if err != nil || !x.lags {
			continue
		}
		problem := cmp.Or(broken[x.Name], broken[""])
		if problem == nil || x.Built {
			problem, err = t.complete(ctx, x, all)
			if x.Built && !all && (errors.Is(err, ErrQuota) || errors.Is(err, ErrTooLarge)) {
				err = nil // it can be read, and the program must be able to start, for example in order to delete data
			}
		}
		first = cmp.Or(first, problem)
		if problem != nil && !sealed.NeedsOtherKeys(problem) && x.Unique && !x.Built && err == nil {
			err = t.drop(ctx, x.Name, func(listed listedIndex) bool { return !listed.Ready })
		}
	}
	// A problem tells the caller that the rest has been done, so it must not hide a failure.
	// Another replica that has dropped or added the index has taken over that work.
	if errors.Is(err, errDropped) || errors.Is(err, errAddedAgain) {
		return cmp.Or(first, err)
	}
	return cmp.Or(err, first)
}

// complete deals with the marks of an index whose other records have their rows. problem is what
// keeps it from being read. all is true for Rebuild.
func (t IndexedTable[T]) complete(ctx context.Context, x enlisted[T], all bool) (problem, err error) {
	problem, err = t.catchUpAll(ctx, x.boundIndex, x.First)
	if x.Unique && problem == nil && err == nil { // busy writers would never leave a moment without marks
		_, err = t.Store.Update(ctx, func(tx *Tx) error {
			_, state, err := t.stillListed(tx, x.Name, x.First)
			state.Enforced = true
			return cmp.Or(err, t.writeState(tx, x.Name, state))
		})
		if err == nil {
			problem, err = t.catchUpAll(ctx, x.boundIndex, x.First)
		}
	}
	if err != nil || (problem != nil && !x.Built) {
		return problem, err
	}
	if err := t.sweep(ctx, x, all); err != nil {
		return nil, err
	}
	return nil, t.finish(ctx, x.boundIndex, x.First)
}

// finish records that an index has been built. It becomes Ready if it has no marks.
func (t IndexedTable[T]) finish(ctx context.Context, x boundIndex[T], first Revision) error {
	_, err := t.Store.Update(ctx, func(tx *Tx) error {
		l, state, err := t.stillListed(tx, x.Name, first)
		if err != nil || l.find(x.Name).Ready {
			return err
		}
		// This view notes no reads, or each new mark would make the transaction run again.
		if marked, err := t.hasMarks(snapshotTx{&tx.ReadTx}, x); err != nil || marked {
			if err == nil && x.Unique {
				err = notDone("Build", fmt.Errorf("%w: index %q still has marks", ErrConflict, x.Name))
			}
			if err != nil || state.Built {
				return err
			}
			state.Built = true
			return t.writeState(tx, x.Name, state)
		}
		_, err = t.hasMarks(tx, x)
		l.find(x.Name).Ready = true
		return errors.Join(err, t.writeList(tx, l), tx.Delete(t.tripwire(x.Name)))
	})
	return err
}

func (t IndexedTable[T]) hasMarks(tx txReader, x boundIndex[T]) (bool, error) {
	for _, prefix := range []string{t.markPrefix(x.Name), t.stalePrefix(x.Name)} {
		for _, err := range tx.Scan(Prefix(prefix), Limit(1), KeysOnly()) {
			return err == nil, err
		}
	}
	return false, nil
}

// enlist adds the declared indexes to the list, and returns those that are in it at the revision
// rev.
func (t IndexedTable[T]) enlist(ctx context.Context) (indexes []enlisted[T], rev Revision, err error) {
	rev, err = t.Store.Update(ctx, func(tx *Tx) error {
		l, err := t.readList(tx)
		if err != nil {
			return err
		}
		changed := l.fresh
		for _, x := range t.Indexes {
			switch listed := l.find(x.Name); {
			case x.Dormant:
			case listed == nil:
				l.Indexes, changed = append(l.Indexes, listedIndex{Name: x.Name, Unique: x.Unique, Added: tx.Revision()}), true
			case listed.Unique != x.Unique:
				return t.errUnknown(*listed)
			}
		}
		if indexes, err = t.enlistedIn(tx, l); err != nil || !changed {
			return err
		}
		if l.missing {
			if err := tx.Delete(t.placeholderKey()); err != nil {
				return err
			}
		}
		return t.writeList(tx, l)
	})
	return slices.DeleteFunc(indexes, func(x enlisted[T]) bool { return x.Dormant && !x.Built }), rev, err
}

func (t IndexedTable[T]) enlistedIn(tx txReader, l *indexList) (indexes []enlisted[T], err error) {
	for _, listed := range l.Indexes {
		if x, ok := t.declared(listed); ok {
			state, err := t.storedState(tx, listed)
			if err != nil {
				return nil, err
			}
			indexes = append(indexes, enlisted[T]{x, state})
		}
	}
	return indexes, nil
}

// DropIndex removes an index and its rows. The program does not have to declare the index. Programs
// that still do can write to the table, but their Build would add the index again, unless it is
// Dormant. It is not an error if the index does not exist, so you can repeat a call that has
// failed.
func (t IndexedTable[T]) DropIndex(ctx context.Context, name string) error {
	if err := validateIndexName(name); err != nil {
		return err
	}
	return t.drop(ctx, name, func(listedIndex) bool { return true })
}

// drop removes an index, unless it is listed and may does not accept it.
func (t IndexedTable[T]) drop(ctx context.Context, name string, may func(listedIndex) bool) error {
	stays := false
	_, err := t.Store.Update(ctx, func(tx *Tx) error {
		l, err := t.readList(tx)
		stays = false
		if err != nil || l.find(name) == nil {
			return err
		}
		if stays = !may(*l.find(name)); stays {
			return nil
		}
		l.Indexes = slices.DeleteFunc(l.Indexes, func(x listedIndex) bool { return x.Name == name })
		return t.writeList(tx, l)
	})
	for _, r := range []Range{Prefix(t.rowPrefix(name)), Prefix(t.markPrefix(name)), Prefix(t.stalePrefix(name)), Key(t.sweepKey(name)), Key(t.stateKey(name))} {
		if err != nil || stays {
			break
		}
		err = inBatches(ctx, t.Store, r, fromNow, func(keys []string) error { return t.deleteDropped(ctx, name, keys) })
	}
	return err
}

var errAddedAgain = errors.New("has been added again")

func (t IndexedTable[T]) deleteDropped(ctx context.Context, name string, keys []string) error {
	_, err := t.Store.Update(ctx, func(tx *Tx) error {
		l, err := t.readList(tx)
		if err == nil && !l.fresh && l.find(name) != nil {
			err = notDone("DropIndex", fmt.Errorf("%w: index %q %w", ErrConflict, name, errAddedAgain))
		}
		for i := 0; i < len(keys) && err == nil; i++ {
			err = tx.Delete(keys[i])
		}
		return err
	})
	return err
}
