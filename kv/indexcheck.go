package kv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
)

// IndexProblem is a difference between a table and one of its indexes.
type IndexProblem struct {
	Index string // empty if the record cannot be decoded
	Key   string // the record; empty if a row is damaged, or the index is not ready
	Err   error  // describes the problem; wraps a *UniqueError for a duplicate

	unrepaired bool // Rebuild cannot repair it
}

// Verify compares the table with its indexes, and yields each difference. A declared index that is
// not ready is a problem, too. Verify changes nothing. The table can be written meanwhile, which
// causes no false reports. Verify also finds the duplicates that a unique index would have, if it
// is declared but not built. That keeps all of its values in memory. If an error occurs, it is
// yielded in the last pair. Records that are created after Verify has begun may be left out.
func (t IndexedTable[T]) Verify(ctx context.Context) iter.Seq2[IndexProblem, error] {
	return func(yield func(IndexProblem, error) bool) {
		var listed []enlisted[T]
		var unready []IndexProblem
		began, err := freshRevision(ctx, t.Store)
		if err != nil {
			yield(IndexProblem{}, err)
			return
		}
		err = t.Store.View(ctx, func(tx *ReadTx) error {
			began = tx.Revision()
			l, err := t.readList(tx)
			if err != nil || l.fresh {
				return err
			}
			for _, x := range t.Indexes {
				if _, problem := t.readable(tx, l, x.Name); (errors.Is(problem, ErrIndexNotReady) && !x.Dormant) || errors.Is(problem, ErrUnknownIndex) {
					unready = append(unready, IndexProblem{Index: x.Name, Err: problem})
				}
			}
			listed, err = t.enlistedIn(tx, l)
			return err
		}, AtLeast(began))
		report := func(p IndexProblem) bool { return yield(p, nil) }
		for _, p := range unready {
			if err == nil && !report(p) {
				return
			}
		}
		if err == nil {
			err = t.check(ctx, listed, began, false, report)
		}
		for _, x := range t.Indexes {
			if err == nil && x.Unique && !slices.ContainsFunc(listed, func(y enlisted[T]) bool { return y.Name == x.Name }) {
				err = t.findDuplicates(ctx, t.bind(x), began, report)
			}
		}
		if err != nil && err != errLeft {
			yield(IndexProblem{}, err)
		}
	}
}

// findDuplicates reports the duplicates of a unique index that has no rows.
func (t IndexedTable[T]) findDuplicates(ctx context.Context, x boundIndex[T], began Revision, report func(IndexProblem) bool) error {
	holders := map[string]string{}
	return inBatches(ctx, t.Store, All().under(t.Prefix), began, func(keys []string) error {
		items, err := t.Store.GetMany(ctx, keys...)
		for i := 0; i < len(keys) && err == nil; i++ {
			record := keys[i][len(t.Prefix):]
			for _, value := range t.storedValues(x, items[keys[i]]) {
				var duplicate error
				if holder := holders[value]; holder != "" && err == nil {
					err = t.Store.View(ctx, func(tx *ReadTx) error { // either may have changed since it was read
						has, _, err := t.has(tx, x, record, value)
						if has {
							err = t.checkUnique(tx, x, value, record, Item{Value: []byte(holder)})
						}
						if isDuplicate(err) {
							duplicate, err = err, nil
						}
						return err
					})
				}
				if duplicate == nil {
					holders[value] = record
				} else if !report(IndexProblem{Index: x.Name, Key: record, Err: duplicate}) {
					return errLeft
				}
			}
		}
		return err
	})
}

// check compares each row with its record, and then each record with its rows. Each comparison
// happens within one transaction. It returns errLeft if report returns false.
//
// It leaves out the rows and records that are created after began, and does not repair a record
// that is written during each attempt. The indexes are listed by then, so the writer of such a
// record has given it its rows or a mark.
func (t IndexedTable[T]) check(ctx context.Context, indexes []enlisted[T], began Revision, repair bool, report func(IndexProblem) bool) error {
	if len(indexes) == 0 {
		return nil
	}
	if err := t.checkRows(ctx, indexes, began, repair, report); err != nil {
		return err
	}
	return inBatches(ctx, t.Store, All().under(t.Prefix), began, t.checker(ctx, t.checkJob(indexes, repair, nil, (*indexCheck[T]).record), report))
}

// checkRows is the first half of check.
func (t IndexedTable[T]) checkRows(ctx context.Context, indexes []enlisted[T], began Revision, repair bool, report func(IndexProblem) bool) error {
	memo := newValueMemo(indexes)
	for i, x := range indexes {
		job := t.checkJob(indexes[i:i+1], repair, memo, (*indexCheck[T]).row)
		if err := inBatches(ctx, t.Store, Prefix(x.prefix), began, t.checker(ctx, job, report)); err != nil {
			return err
		}
	}
	return nil
}

// checkJob returns the job that visits records, or the rows of one index. Only rows need a memo.
func (t IndexedTable[T]) checkJob(indexes []enlisted[T], repair bool, memo *valueMemo[T], visit func(*indexCheck[T], Item) error) batchJob[IndexProblem] {
	likely := []string{t.listKey()}
	for _, x := range indexes {
		likely = append(likely, t.stateKey(x.Name))
	}
	return batchJob[IndexProblem]{store: t.Store, shared: likely, do: func(tx *Tx, keys []string) ([]IndexProblem, error) {
		c := &indexCheck[T]{table: t, tx: tx, repair: repair, memo: memo}
		err := c.begin(indexes)
		for i := 0; i < len(keys) && err == nil; i++ {
			var item Item
			if item, err = optional(tx.Get(keys[i])); err == nil && item.Key != "" {
				err = visit(c, item)
			}
		}
		return c.problems, err
	}}
}

// checker returns a function that visits a batch of rows or records for check.
func (t IndexedTable[T]) checker(ctx context.Context, job batchJob[IndexProblem], report func(IndexProblem) bool) func(keys []string) error {
	return func(keys []string) error {
		problems, err := job.run(ctx, keys)
		for i := 0; err == nil && i < len(problems); i++ {
			if !report(problems[i]) {
				return errLeft
			}
		}
		return err
	}
}

// indexCheck is one transaction of check.
type indexCheck[T any] struct {
	table    IndexedTable[T]
	tx       *Tx
	repair   bool
	memo     *valueMemo[T]
	indexes  []boundIndex[T]
	problems []IndexProblem
}

func (c *indexCheck[T]) begin(indexes []enlisted[T]) error {
	l, err := c.table.readList(c.tx)
	if err != nil {
		return err
	}
	for _, x := range indexes {
		if _, err := c.table.stillIn(c.tx, l, x.Name, x.First); err != nil {
			return err
		}
		x.lags = !l.find(x.Name).Ready
		c.indexes = append(c.indexes, x.boundIndex)
	}
	return nil
}

// skips reports whether a record's rows are left to catchUp.
func (c *indexCheck[T]) skips(x boundIndex[T], record string) (bool, error) {
	if !x.lags {
		return false, nil
	}
	return c.table.noted(c.tx, x, record)
}

func (c *indexCheck[T]) row(row Item) error {
	x := c.indexes[0]
	if row.Key == c.table.tripwire(x.Name) {
		return nil
	}
	value, record := x.parse(row)
	var problem error
	if record == "" {
		problem = fmt.Errorf("index %q has the damaged row %q", x.Name, row.Key)
	} else {
		// A repair does not depend on the record, which may be busy. A write that gives it this
		// value writes the row, or leaves a mark.
		var from txReader = c.tx
		if c.repair {
			from = snapshotTx{&c.tx.ReadTx}
		}
		has, undecodable, err := c.has(from, x, record, value)
		if c.repair && undecodable != nil { // sweep must learn of this row
			c.problems = append(c.problems, IndexProblem{Key: record, Err: undecodable})
		}
		if has || err != nil {
			return err
		}
		for _, noted := range []string{record, ""} { // "" finds the sweep flag
			if c.repair {
				break
			}
			if skips, err := c.skips(x, noted); skips || err != nil {
				return err
			}
		}
		problem = fmt.Errorf("index %q has the value %q for record %q, which does not have it", x.Name, value, record)
	}
	c.problems = append(c.problems, IndexProblem{Index: x.Name, Key: record, Err: problem})
	if !c.repair {
		return nil
	}
	return c.tx.Delete(row.Key)
}

func (c *indexCheck[T]) record(item Item) error {
	if c.table.records().isLock(item) {
		return nil
	}
	item.Key = item.Key[len(c.table.Prefix):]
	e, err := c.table.records().Decode(item, nil)
	if err != nil {
		c.problems = append(c.problems, IndexProblem{Key: item.Key, Err: err, unrepaired: true})
		return nil
	}
	for _, x := range c.indexes {
		if skips, err := c.skips(x, item.Key); err != nil {
			return err
		} else if skips {
			continue
		}
		for _, value := range x.values(e.Value) {
			if err := c.value(x, item, value); err != nil {
				return rowError(x.Name, item.Key, err)
			}
		}
	}
	return nil
}

func (c *indexCheck[T]) value(x boundIndex[T], record Item, value string) error {
	key, content := x.row(value, record.Key)
	var row Item
	var err error
	if x.Unique { // a duplicate changes nothing, so the transaction need not depend on its holder, which may be busy
		_, err = c.availableRow(snapshotTx{&c.tx.ReadTx}, x, record.Key, value)
	}
	if err == nil {
		row, err = c.availableRow(c.tx, x, record.Key, value)
	}
	p := IndexProblem{Index: x.Name, Key: record.Key, Err: err}
	p.unrepaired = isDuplicate(err)
	switch {
	case p.unrepaired:
	case err != nil:
		return err
	case row.Key == "" || !bytes.Equal(row.Value, content):
		p.Err = fmt.Errorf("index %q lacks the value %q of record %q", x.Name, value, record.Key)
	case row.Lease != record.Lease:
		p.Err = fmt.Errorf("index %q has the value %q of record %q under another lease", x.Name, value, record.Key)
	default:
		return nil
	}
	c.problems = append(c.problems, p)
	if !c.repair || p.unrepaired {
		return nil
	}
	return c.tx.Set(key, content, WithLease(record.Lease))
}

// availableRow returns what is stored in the row for a value of a record, or a *UniqueError.
func (c *indexCheck[T]) availableRow(from txReader, x boundIndex[T], record, value string) (Item, error) {
	key, _ := x.row(value, record)
	row, err := optional(from.Get(key))
	if err != nil {
		return row, err
	}
	return row, c.table.checkUnique(from, x, value, record, row)
}
