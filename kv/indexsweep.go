package kv

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/internal/base/walk"
)

// This file removes obsolete rows. A program that does not declare an index cannot tell which rows a record had, so it
// sets the index's sweep flag. A sweep compares each row with its record, and then deletes the flag unless that has been set again.

func (t IndexedTable[T]) sweepFlag(name string) string { return t.stalePrefix(name) }
func (t IndexedTable[T]) sweepKey(name string) string  { return t.indexPrefix() + "sweep/" + name }

func (t IndexedTable[T]) isSweepFlag(key string) bool {
	rest, ok := strings.CutPrefix(key, t.indexPrefix()+"stale/")
	return ok && strings.IndexByte(rest, '/') == len(rest)-1
}

// sweepProgress lets one lookup continue the sweep of another. It never becomes false, so they may overwrite each other.
type sweepProgress struct {
	Flag  Revision `json:"flag"`  // of the flag when the sweep began
	After []byte   `json:"after"` // the last row that it has passed, without the index's prefix
}

// sweep goes through all rows, if the flag is set.
func (t IndexedTable[T]) sweep(ctx context.Context, x enlisted[T]) error {
	flag, err := optional(t.Store.Get(ctx, t.sweepFlag(x.Name)))
	if err != nil || flag.Key == "" {
		return err
	}
	err = inBatches(ctx, t.Store, Prefix(x.prefix), fromNow, t.sweeper(ctx, x))
	if err == errLeft {
		return nil // the flag stays for a process that can read all records
	}
	if err != nil {
		return err
	}
	return t.endSweep(ctx, x.Name, flag.ModRevision)
}

// sweeper returns a function that sweeps some rows. That returns errLeft if the Codec lacks the key of a record.
func (t IndexedTable[T]) sweeper(ctx context.Context, x enlisted[T]) func(rows []string) error {
	goOn := func(p IndexProblem) bool { return !sealed.NeedsOtherKeys(p.Err) }
	return t.checker(ctx, []enlisted[T]{x}, true, goOn, (*indexCheck[T]).sweepRow)
}

// sweepRow also deletes the rows of a marked record, because that can lose its values without setting the flag again.
// Lookups find it by its mark, and catchUp writes its rows. A unique index is swept only once it has no marks.
func (c *indexCheck[T]) sweepRow(row Item) error {
	x := c.indexes[0]
	_, record := x.parse(row)
	if record == "" || x.Unique || !x.lags {
		return c.row(x, row)
	}
	from := snapshotTx{&c.tx.ReadTx} // whoever removes the mark also writes the row, if the record needs it
	mark, err := optional(from.Get(c.table.markPrefix(x.Name) + record))
	if err != nil {
		return err
	}
	if err := c.row(x, row); err != nil || mark.Key == "" {
		return err
	}
	item, err := optional(from.Get(c.table.Prefix + record))
	if err != nil || item.Key == "" {
		return err
	}
	if item.Lease != mark.Lease { // a writer has ignored the mark, so the record may outlive it
		return nil
	}
	if _, undecodable := c.table.records().Decode(item, nil); sealed.Refused(undecodable) {
		return nil
	}
	l, err := c.table.readList(c.tx)
	if err != nil {
		return err
	}
	if err := c.table.lag(c.tx, l, l.find(x.Name)); err != nil { // a Build of v0.1.0 may have seen the row
		return err
	}
	return c.tx.Delete(row.Key)
}

func (t IndexedTable[T]) endSweep(ctx context.Context, name string, began Revision) error {
	flag := t.sweepFlag(name)
	forget := DeleteOp(Key(t.sweepKey(name)))
	_, err := commitTxn(ctx, t.Store, Txn{If: []Compare{RevisionIs(flag, began)}, Then: []Op{DeleteOp(Key(flag)), forget}, Else: []Op{forget}})
	return err
}

// tidyRows is how many rows a lookup sweeps at a time.
const tidyRows = 2 * tidyMarks

// continueSweep is the part of a sweep that falls to a lookup which has met these marks. While writers keep setting
// the flag, no sweep is the last, so it only keeps up with them. Otherwise it goes on until ctx is done.
func (t IndexedTable[T]) continueSweep(ctx context.Context, x enlisted[T], marks int, now Revision) error {
	items, err := t.Store.GetMany(ctx, t.sweepFlag(x.Name), t.sweepKey(x.Name))
	flag := items[t.sweepFlag(x.Name)]
	if err != nil || flag.Key == "" {
		return err
	}
	var progress sweepProgress
	if json.Unmarshal(items[t.sweepKey(x.Name)].Value, &progress) != nil {
		progress = sweepProgress{Flag: flag.ModRevision}
	}
	quiet := now-flag.ModRevision >= tidyRevisions
	w := newWalk(ctx, t.Store, Prefix(x.prefix).After(x.prefix+string(progress.After)), KeysOnly())
	for n := 0; quiet || n <= marks/tidyMarks; n++ {
		batch, err := w.Next(tidyRows)
		rows := keysOf(batch.Items)
		if err == nil && len(rows) > 0 {
			err = walk.Divide(rows, blamesWrites, t.sweeper(ctx, x))
		}
		if err != nil {
			return err
		}
		if batch.Last {
			return t.endSweep(ctx, x.Name, progress.Flag)
		}
		progress.After = []byte(rows[len(rows)-1][len(x.prefix):])
		raw, _ := json.Marshal(progress) // cannot fail for these types
		save := Txn{If: []Compare{Exists(flag.Key)}, Then: []Op{SetOp(t.sweepKey(x.Name), raw)}}
		if _, err := commitOrConflict(ctx, t.Store, save); err != nil {
			return err
		}
	}
	return nil
}
