package kv

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/walk"
)

// This file finds the obsolete rows of an index without reading all rows. A transaction that leaves
// a record's rows behind also sets the sweep flag. So the obsolete rows are among those of the
// records that were replaced or deleted at the revisions at which the flag was set.

var errHistoryIncomplete = errors.New("the history does not show all obsolete rows")

const (
	// historyProgress is how soon a watch of the history ends if its last revision has no event.
	historyProgress = 100 * time.Millisecond
	// historySilence is how long such a watch may deliver nothing.
	historySilence = 10 * time.Second
)

// sweepHistory calls check for each row that the writers of flag may have left behind. After an
// error, only a sweep of all rows can find the rest.
func (t IndexedTable[T]) sweepHistory(ctx context.Context, x enlisted[T], flag Item, check func(rows []string) error) error {
	writes, err := t.flagWrites(ctx, x, flag)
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
	for change, err := range t.history(ctx, All().under(t.Prefix), FromRevision(writes[0].revision), WithPrevious()) {
		if err != nil {
			return err
		}
		if change.Revision < writes[0].revision {
			continue
		}
		if change.Revision > writes[0].revision || !writes[0].explains(change.Events) {
			break
		}
		for _, e := range change.Events {
			if rows, err = t.appendOldRows(rows, x.boundIndex, e); err != nil {
				return err
			}
		}
		if writes = writes[1:]; len(writes) == 0 {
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

// flagWrite is a revision at which the flag was set.
type flagWrite struct {
	revision Revision
	marks    int // how many records it has marked
}

// explains reports whether the events of the records show a writer that does not declare the index.
// That has replaced or deleted a record, and has marked each record that it has put. An import or a
// copy also writes the flag, which then stands for rows that this history does not show.
func (w flagWrite) explains(events []Event) bool {
	puts, replaced := 0, false
	for _, e := range events {
		if e.Kind == EventPut {
			puts++
		}
		replaced = replaced || e.Kind == EventDelete || e.Item.Version > 1
	}
	return replaced && puts <= w.marks
}

// flagWrites returns the writes of flag. It fails if a stale copy has changed in that time, because the
// flag may then stand for the rows of that copy. It also fails if such a write has put a row, which may
// be for a value that the same transaction has replaced again.
func (t IndexedTable[T]) flagWrites(ctx context.Context, x enlisted[T], flag Item) (writes []flagWrite, err error) {
	for change, err := range t.history(ctx, Prefix(t.indexPrefix()), FromRevision(flag.CreateRevision)) {
		if err != nil {
			return nil, err
		}
		write := flagWrite{revision: change.Revision}
		var setsFlag, putsRow bool
		for _, e := range change.Events {
			switch key := e.Item.Key; {
			case key == flag.Key:
				setsFlag = true
			case strings.HasPrefix(key, flag.Key):
				return nil, errHistoryIncomplete
			case e.Kind != EventPut || key == t.tripwire(x.Name):
			case strings.HasPrefix(key, t.markPrefix(x.Name)):
				write.marks++
			case strings.HasPrefix(key, x.prefix):
				putsRow = true
			}
		}
		if setsFlag && putsRow {
			return nil, errHistoryIncomplete
		}
		if setsFlag {
			writes = append(writes, write)
		}
		if change.Revision >= flag.ModRevision {
			break
		}
	}
	if len(writes) == 0 || int64(len(writes)) != flag.Version {
		return nil, errHistoryIncomplete
	}
	return writes, nil
}

// history is a watch with progress reports. It fails if those stop, as on a member without a leader.
func (t IndexedTable[T]) history(ctx context.Context, r Range, opts ...WatchOption) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		silent := time.AfterFunc(historySilence, cancel)
		defer silent.Stop()
		for change, err := range t.Store.Watch(ctx, r, append(opts, WithProgress(historyProgress))...) {
			silent.Stop()
			if !yield(change, err) {
				return
			}
			silent.Reset(historySilence)
		}
	}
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
