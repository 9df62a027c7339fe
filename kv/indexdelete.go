package kv

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/replkv/replkv/internal/base/sealed"
)

// DeleteWhere deletes the records that Find yields for an index and r, with their index rows, and returns
// their number. If index is "", r selects by key. If match is not nil, it must also return true for a
// record. It is called more than once for a record, from several goroutines, and must not use the store.
//
// DeleteWhere lists the records at one revision, and deletes them in batches. Each batch checks its
// records again, so a record that has ceased to match stays. So do records that match only after the
// start, records that cannot be decoded, and the keys of locks; see [Table]. If the Codec lacks the
// encryption key of a record, DeleteWhere stops with that error.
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
	matches := func(e Entry[T], err error) bool {
		return err == nil && !mayBeLock(e.Item) &&
			(index == "" || slices.ContainsFunc(t.Indexes[t.position(index)].Values(e.Value), r.Contains)) &&
			(match == nil || match(e))
	}
	stillMatches := func(old Item) bool { return old.Key != "" && matches(t.records().Decode(old, nil)) }
	w := t.BulkWriter(ctx)
	for e, failure := range found {
		// Find yields a record for each of its values, and a repeated key would end the batch.
		if matches(e, failure) && !w.p.open.keys[t.Prefix+e.Key] {
			failure = w.deleteIf(e.Key, stillMatches)
		}
		if failure != nil && (!errors.Is(failure, ErrUndecodable) || sealed.NeedsOtherKeys(failure)) {
			err = failure
			break
		}
	}
	err = cmp.Or(w.Flush(), err)
	deleted := w.Counts().Written
	if err != nil && deleted > 0 {
		err = withOutcome(err, OutcomeUnknown) // of the whole call, and not of its last batch
	}
	return deleted, err
}
