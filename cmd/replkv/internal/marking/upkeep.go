package marking

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"

	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/kv"
)

// These belong to the stored format of package kv. They follow a table's IndexPrefix.
const (
	markKeys      = "marks/"
	sweepFlags    = "stale/"
	temporaryKeys = "leases/"
)

// upkeep is what a transaction must do for the indexes of a table.
type upkeep struct {
	enforced     bool     // a unique index refuses marks
	setup        []kv.Op  // lets the indexes lag, and asks for a sweep of their obsolete rows
	markPrefixes []string // one for each index
}

var errOnlyTrial = errors.New("the transaction is not meant to commit")

// readUpkeep lets an IndexedTable without indexes write a new record, in a transaction that does
// not commit. The other steps of that transaction, and its conditions, apply to any record. So the
// rules for the list of indexes stay in package kv.
func (p *plan) readUpkeep(ctx context.Context, t inventory.Table) error {
	if p.upkeep[t] != nil {
		return nil
	}
	table := kv.IndexedTable[struct{}]{Store: p.db, Prefix: t.Prefix, IndexPrefix: t.IndexPrefix}
	record := rand.Text()
	var trial kv.Txn
	_, err := p.db.Update(ctx, func(tx *kv.Tx) error {
		if err := table.In(tx).Set(record, struct{}{}); err != nil {
			return err
		}
		trial = tx.Txn()
		return errOnlyTrial
	})
	u := &upkeep{enforced: errors.Is(err, kv.ErrUnknownIndex)}
	if !u.enforced && !errors.Is(err, errOnlyTrial) {
		return err
	}
	for _, c := range trial.If {
		if c.Range != kv.Key(t.Prefix+record) {
			p.guards = append(p.guards, c)
		}
	}
	for _, op := range trial.Then {
		key, _ := op.Range.Single()
		prefix, ofRecord := strings.CutSuffix(key, record)
		index, isMark := strings.CutPrefix(prefix, t.IndexPrefix+markKeys)
		switch {
		case !ofRecord:
			u.setup = append(u.setup, op)
		case isMark:
			u.markPrefixes = append(u.markPrefixes, prefix)
			u.setup = append(u.setup, kv.SetOp(t.IndexPrefix+sweepFlags+index, nil))
		}
	}
	p.upkeep[t] = u
	return nil
}

// mark returns the operation that sets the record's mark below prefix, or deletes the marks of the
// deleted records.
func (w write) mark(prefix string) kv.Op {
	from, to, _ := w.keys.Bounds()
	first := prefix + from[len(w.table.Prefix):]
	if w.op.Kind != kv.OpDelete {
		op := kv.SetOp(first, nil)
		op.Lease = w.op.Lease
		return op
	}
	_, end, _ := kv.Prefix(prefix).Bounds()
	if last, inside := strings.CutPrefix(to, w.table.Prefix); inside {
		end = prefix + last
	}
	return kv.DeleteOp(kv.Between(first, end))
}
