package kv

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/internal/base/walk"
)

// This file removes obsolete rows. A program that does not declare an index cannot tell which rows
// a record had, so it sets the index's sweep flag. A sweep compares each row with its record, and
// then deletes the flag unless that has been set again.

func (t IndexedTable[T]) sweepFlag(name string) string { return t.stalePrefix(name) }
func (t IndexedTable[T]) sweepKey(name string) string  { return t.indexPrefix() + "sweep/" + name }

func (t IndexedTable[T]) isSweepFlag(key string) bool {
	rest, ok := strings.CutPrefix(key, t.indexPrefix()+"stale/")
	return ok && strings.IndexByte(rest, '/') == len(rest)-1
}

// sweepProgress lets one lookup continue the sweep of another. An older position only repeats work.
type sweepProgress struct {
	Flag  Revision `json:"flag"`  // of the flag when the sweep began
	After []byte   `json:"after"` // the last row that it has passed, without the index's prefix
}

// sweep removes the obsolete rows, if the flag is set. all is true for Rebuild. During a rollout,
// each replica calls Build while the old release keeps setting the flag, so Build avoids reading all
// of a large index that has been built before.
func (t IndexedTable[T]) sweep(ctx context.Context, x enlisted[T], all bool) error {
	flag, err := freshItem(ctx, t.Store, t.sweepFlag(x.Name))
	if err != nil || flag.Key == "" {
		return err
	}
	large := false
	if x.Built && !x.Unique && !all {
		if large, err = t.hasMoreRows(ctx, x, batchKeys+int(flag.Version)); err != nil {
			return err
		}
	}
	check := t.checker(ctx, t.sweepJob(x), func(p IndexProblem) bool { return !stopsSweep(p) })
	if large && t.sweepHistory(ctx, x, flag, check) == nil {
		return t.endSweep(ctx, x.Name, flag.ModRevision)
	}
	err = inBatches(ctx, t.Store, Prefix(x.prefix), fromNow, func(keys []string) error {
		if large { // once the flag is set again, this sweep cannot end the lag
			if now, err := freshItem(ctx, t.Store, flag.Key); err != nil || now.ModRevision != flag.ModRevision {
				return cmp.Or(err, errLeft)
			}
		}
		return check(keys)
	})
	if err == errLeft {
		return nil // the flag stays for a later sweep, or for a process that can read all records
	}
	if err != nil {
		return err
	}
	return t.endSweep(ctx, x.Name, flag.ModRevision)
}

// hasMoreRows reports whether an index has more than n rows.
func (t IndexedTable[T]) hasMoreRows(ctx context.Context, x enlisted[T], n int) (bool, error) {
	for _, err := range t.Store.Scan(ctx, Prefix(x.prefix), KeysOnly(), Limit(n+1)) {
		if err != nil {
			return false, err
		}
		n--
	}
	return n < 0, nil
}

func (t IndexedTable[T]) sweepJob(x enlisted[T]) batchJob[IndexProblem] {
	only := []enlisted[T]{x}
	return t.checkJob(only, true, newValueMemo(only), (*indexCheck[T]).sweepRow)
}

// stopsSweep reports whether a problem is a record whose key the Codec lacks.
func stopsSweep(p IndexProblem) bool { return sealed.NeedsOtherKeys(p.Err) }

// sweepRow also deletes the rows of a marked record, because that can lose its values without
// setting the flag again. Lookups find it by its mark, and catchUp writes its rows. A unique index
// is swept only once it has no marks.
func (c *indexCheck[T]) sweepRow(row Item) error {
	x := c.indexes[0]
	_, record := x.parse(row)
	if record == "" || x.Unique || !x.lags {
		return c.row(row)
	}
	from := snapshotTx{&c.tx.ReadTx} // whoever removes the mark also writes the row, if the record needs it
	mark, err := optional(from.Get(c.table.markPrefix(x.Name) + record))
	if err != nil {
		return err
	}
	if mark.Key == "" {
		return c.row(row)
	}
	defer c.memo.forget(record)
	if err := c.row(row); err != nil {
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

// sweep goes through tidyRows rows, or through least if that is more. It returns true if it has
// ended the sweep.
func (p tidyStep[T]) sweep(ctx context.Context, flag Item, minimum int) (ended bool, err error) {
	t, x := p.table, p.index
	stored, err := optional(p.at.Get(t.sweepKey(x.Name)))
	if err != nil {
		return false, err
	}
	var progress sweepProgress
	if json.Unmarshal(stored.Value, &progress) != nil {
		progress = sweepProgress{Flag: flag.ModRevision}
	}
	began := time.Now()
	saved := stored.ModRevision
	for done, n := 0, tidyRows; n > 0; n = min(minimum-done, batchKeys) {
		rows, err := p.sweepAfter(ctx, string(progress.After), n)
		if err != nil {
			return false, err
		}
		if len(rows) < n {
			return true, t.endSweep(ctx, x.Name, progress.Flag)
		}
		progress.After = []byte(rows[n-1].Key[len(x.prefix):])
		if saved, err = t.saveSweep(ctx, x.Name, progress, saved); err != nil {
			return false, err
		}
		if done == 0 && time.Since(began) < quickRows {
			minimum = max(minimum, n+batchKeys)
		}
		done += n
	}
	return false, nil
}

// saveSweep stores progress, unless another process has stored its own since the revision before.
func (t IndexedTable[T]) saveSweep(ctx context.Context, name string, progress sweepProgress, before Revision) (Revision, error) {
	raw, _ := json.Marshal(progress) // cannot fail for these types
	res, err := commitOrConflict(ctx, t.Store, Txn{
		If:   []Compare{Exists(t.sweepFlag(name)), RevisionIs(t.sweepKey(name), before)},
		Then: []Op{SetOp(t.sweepKey(name), raw)},
	})
	return res.Revision, err
}

// sweepAfter sweeps up to n rows that follow a row, and returns them.
func (p tidyStep[T]) sweepAfter(ctx context.Context, after string, n int) (rows []Item, err error) {
	prefix := p.index.prefix
	for row, err := range p.at.Scan(Prefix(prefix).After(prefix+after), Limit(n)) {
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	if len(rows) == 0 {
		return nil, nil
	}
	return rows, walk.Divide(rows, fewerMayFit, func(rows []Item) error { return p.sweepRows(ctx, rows) })
}

// sweepRows tries once to sweep the rows. It returns errLeft unless that has worked for all of
// them.
func (p tidyStep[T]) sweepRows(ctx context.Context, rows []Item) error {
	t, x := p.table, p.index
	job := t.sweepJob(x)
	job.shared = append(job.shared, t.tripwire(x.Name))
	for _, row := range rows {
		if _, record := x.parse(row); record != "" {
			job.shared = append(job.shared, t.Prefix+record, t.markPrefix(x.Name)+record)
		}
	}
	problems, left, err := job.once(ctx, p.at.Revision(), keysOf(rows))
	if err == nil && (len(left) > 0 || slices.ContainsFunc(problems, stopsSweep)) {
		return errLeft
	}
	return err
}
