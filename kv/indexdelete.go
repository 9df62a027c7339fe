package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/internal/base/walk"
)

// DeleteWhere deletes the records that Find yields for an index and r, with their index rows, and returns
// their number. If index is "", r selects by key. If match is not nil, it must also return true for a
// record. It is called more than once for a record, on the caller's goroutine.
//
// DeleteWhere lists the records at one revision, like Find, and deletes them in batches. Each batch checks its
// records again, so a record that has ceased to match stays. So do records that match only after the
// start, records that cannot be decoded, and the keys of locks; see [Table]. If the Codec lacks the
// encryption key of a record, DeleteWhere finishes the others, and returns that error. So it does with
// ErrConflict if a record is written so often that it cannot be checked and deleted in between.
// Like Delete, it leaves a record's rows to Rebuild if they are too many for a transaction.
//
// After an error, the number has the deletions that are known to be done, and you can call it again. Like Clear,
// it refuses to select by key if the table's Prefix ends in a letter or a digit.
func (t IndexedTable[T]) DeleteWhere(ctx context.Context, index string, r Range, match func(Entry[T]) bool) (int64, error) {
	began, err := freshRevision(ctx, t.Store)
	found := t.Find(ctx, index, r, AtLeast(began))
	if index == "" {
		found = t.Scan(ctx, r, AtLeast(began))
		err = cmp.Or(t.validate(), checkPrefixEnd("DeleteWhere", t.Prefix), err)
	}
	if err != nil {
		return 0, err
	}
	d := selectiveDeletion[T]{table: t}
	var wrongKey error
	d.matches = func(e Entry[T], err error) bool {
		if sealed.NeedsOtherKeys(err) {
			wrongKey = err
		}
		return err == nil && !mayBeLock(e.Item) &&
			(index == "" || slices.ContainsFunc(t.Indexes[t.position(index)].Values(e.Value), r.Contains)) &&
			(match == nil || match(e))
	}
	err = d.run(ctx, found)
	if err = cmp.Or(err, wrongKey); err != nil && d.deleted > 0 {
		err = withOutcome(err, OutcomeUnknown) // of the whole call, and not of its last batch
	}
	return d.deleted, err
}

// selectiveDeletion is a call of DeleteWhere. Its keys include the table's Prefix.
//
// A bulk writer would repeat a batch for as long as the application writes one of its records.
type selectiveDeletion[T any] struct {
	table   IndexedTable[T]
	matches func(Entry[T], error) bool
	deleted int64
	busy    []string // the records that have been written during each attempt
}

func (d *selectiveDeletion[T]) run(ctx context.Context, found iter.Seq2[Entry[T], error]) error {
	var keys []string
	for e, err := range found {
		if err != nil && !errors.Is(err, ErrUndecodable) {
			return err
		}
		if d.matches(e, err) {
			keys = append(keys, d.table.Prefix+e.Key)
		}
		if len(keys) == batchKeys {
			if err := d.delete(ctx, keys); err != nil {
				return err
			}
			keys = nil
		}
	}
	err := d.delete(ctx, keys)
	busy := d.busy
	d.busy = nil
	for i := 0; i < len(busy) && err == nil; i++ { // alone, a record has more attempts, and takes turns with its writers
		err = d.delete(ctx, busy[i:i+1])
	}
	if err == nil && len(d.busy) > 0 {
		err = notDone("DeleteWhere", fmt.Errorf("%w: record %.100q is written all the time", ErrConflict, d.busy[0]))
	}
	return err
}

// delete deletes those of the keys that still match.
func (d *selectiveDeletion[T]) delete(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	deletion := recordWrite[T]{delete: true}
	deletion.applies = func(old Item) bool { return old.Key != "" && d.matches(d.table.records().Decode(old, nil)) }
	slices.Sort(keys) // Find yields a record for each of its values
	return walk.Divide(slices.Compact(keys), blamesWrites, func(keys []string) error {
		n, err := d.table.deleteRecords(ctx, keys, deletion, func(key string) { d.busy = append(d.busy, key) })
		d.deleted += n
		return err
	})
}

// deleteRecords applies deletion to each of the keys, which include Prefix, and counts those that it has not
// skipped. It leaves a record that is written during each attempt, and passes it to busy unless that is nil.
func (t IndexedTable[T]) deleteRecords(ctx context.Context, keys []string, deletion recordWrite[T], busy func(key string)) (n int64, err error) {
	job := batchJob[string]{
		store:  t.Store,
		shared: []string{t.listKey()},
		flags:  t.isSweepFlag,
		busy:   busy,
	}
	job.do = func(tx *Tx, keys []string) (deleted []string, err error) {
		indexes, err := t.maintained(tx)
		for i := 0; i < len(keys) && err == nil; i++ {
			var skipped bool
			deletion.key = keys[i][len(t.Prefix):]
			if _, skipped, err = t.apply(tx, indexes, &deletion); !skipped {
				deleted = append(deleted, keys[i])
			}
		}
		return deleted, err
	}
	err = t.evenIfFull(ctx, func(mode deletionMode) error {
		deletion.mode = mode
		deleted, err := job.run(ctx, keys)
		n += int64(len(deleted))
		return err
	})
	if len(keys) == 1 && refusedWith(err, ErrTooLarge) && !deletion.leaveRows { // the record has too many rows
		deletion.leaveRows = true
		return t.deleteRecords(ctx, keys, deletion, busy)
	}
	return n, err
}
