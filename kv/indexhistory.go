package kv

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/walk"
)

// This file finds the obsolete rows of an index without reading all rows. A transaction that leaves
// a record's rows behind also sets the sweep flag. So the obsolete rows are among those of the
// records that were replaced or deleted at the revisions at which the flag was set.

var errHistoryIncomplete = errors.New("the history does not show all obsolete rows")

// historyProgress is how soon a watch of the history ends if its last revision has no event.
const historyProgress = 100 * time.Millisecond

// sweepHistory calls check for each row that the writers of flag may have left behind. After an
// error, only a sweep of all rows can find the rest.
func (t IndexedTable[T]) sweepHistory(ctx context.Context, x enlisted[T], flag Item, check func(rows []string) error) error {
	revisions, err := t.flagRevisions(ctx, flag)
	if err != nil {
		return err
	}
	var rows []string
	flush := func() error {
		slices.Sort(rows)
		for batch := range slices.Chunk(slices.Compact(rows), batchKeys) {
			if err := walk.Divide(batch, blamesWrites, check); err != nil {
				return err
			}
		}
		rows = nil
		return nil
	}
	for change, err := range t.Store.Watch(ctx, All().under(t.Prefix), FromRevision(revisions[0]), WithPrevious(), WithProgress(historyProgress)) {
		if err != nil {
			return err
		}
		if change.Revision < revisions[0] {
			continue
		}
		if change.Revision > revisions[0] || change.Progress { // the flag was set without a write of a record
			break
		}
		for _, e := range change.Events {
			if rows, err = t.appendOldRows(rows, x.boundIndex, e); err != nil {
				return err
			}
		}
		if revisions = revisions[1:]; len(revisions) == 0 {
			return flush()
		}
		if len(rows) >= batchKeys {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return errHistoryIncomplete
}

// flagRevisions returns the revisions at which flag was set. It fails if a stale copy has changed in
// that time, because the flag may then stand for the rows of that copy.
func (t IndexedTable[T]) flagRevisions(ctx context.Context, flag Item) (revisions []Revision, err error) {
	for change, err := range t.Store.Watch(ctx, Prefix(flag.Key), FromRevision(flag.CreateRevision), WithProgress(historyProgress)) {
		if err != nil {
			return nil, err
		}
		for _, e := range change.Events {
			if e.Item.Key != flag.Key {
				return nil, errHistoryIncomplete
			}
			revisions = append(revisions, change.Revision)
		}
		if change.Revision >= flag.ModRevision {
			break
		}
	}
	if len(revisions) == 0 || int64(len(revisions)) != flag.Version {
		return nil, errHistoryIncomplete
	}
	return revisions, nil
}

// appendOldRows appends the rows of the record that e has replaced or deleted.
func (t IndexedTable[T]) appendOldRows(rows []string, x boundIndex[T], e Event) ([]string, error) {
	if e.Kind == EventPut && e.Item.Version == 1 {
		return rows, nil
	}
	if e.Prev == nil { // see MaxPreviousBytes
		return nil, errHistoryIncomplete
	}
	values := t.oldValues([]boundIndex[T]{x}, *e.Prev)
	if len(values) == 0 { // the record cannot be decoded
		return nil, errHistoryIncomplete
	}
	for _, value := range values[0] {
		row, _ := x.row(value, e.Item.Key[len(t.Prefix):])
		rows = append(rows, row)
	}
	return rows, nil
}
