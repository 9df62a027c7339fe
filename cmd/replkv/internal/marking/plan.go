package marking

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/replkv/replkv/internal/base/quote"
	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/kv"
)

// plan is one attempt to add marks to a transaction.
type plan struct {
	db        kv.KV
	store     *Store
	guards    []kv.Compare // hold while what the plan has read is unchanged
	upkeep    map[inventory.Table]*upkeep
	temporary []kv.Op // delete the keys of createLeases
}

func (s *Store) newPlan() *plan {
	return &plan{db: s.KV, store: s, upkeep: map[inventory.Table]*upkeep{}}
}

// branch is what replaces the operations of one branch.
type branch struct {
	ops      []kv.Op // the caller's come first; empty if the branch is refused
	refusal  error
	unmarked []write // those that force lets through
}

func (p *plan) branch(ctx context.Context, ops []kv.Op) (branch, error) {
	b := branch{ops: slices.Clone(ops)}
	writes := p.store.writesOf(b.ops)
	for _, w := range writes {
		if err := p.readUpkeep(ctx, w.table); err != nil {
			return b, err
		}
	}
	old, err := p.readRecords(ctx, writes)
	if err != nil {
		return b, err
	}
	var marked []write
	for _, w := range writes {
		switch {
		case p.changesNothing(w, old[w.keys]):
		case p.canMark(w):
			p.keepLease(w, old[w.keys])
			marked = append(marked, w)
		case p.store.force:
			b.unmarked = append(b.unmarked, w)
		default:
			return branch{refusal: errUnique(w.table)}, nil
		}
	}
	if err := p.createLeases(ctx, marked); err != nil {
		return b, err
	}
	b.ops = append(b.ops, p.marks(marked)...)
	return b, nil
}

func errUnique(t inventory.Table) error {
	return notDone(fmt.Errorf("%w: table %s has a unique index, which only the application can maintain; make the change there, or %s",
		kv.ErrInvalidArgument, quote.Line(t.Prefix), forceAdvice))
}

func (p *plan) canMark(w write) bool { return !w.ofIndex && !p.upkeep[w.table].enforced }

func (w write) keepsLease() bool { return w.op.KeepLease || w.op.Kind == kv.OpAdd }

// readRecords returns the first item in the keys of each write whose plan depends on it. An item has
// its value only if changesNothing compares that.
func (p *plan) readRecords(ctx context.Context, writes []write) (map[kv.Range]kv.Item, error) {
	old := map[kv.Range]kv.Item{}
	var compared []string
	var gets []kv.Op
	for _, w := range writes {
		key, single := w.keys.Single()
		switch {
		case !single:
			for item, err := range p.db.Scan(ctx, w.keys, kv.Limit(1), kv.KeysOnly()) {
				if err != nil {
					return nil, err
				}
				old[w.keys] = item
			}
		case w.op.Kind == kv.OpSet && !p.canMark(w):
			compared = append(compared, key)
		case w.op.Kind == kv.OpDelete || w.keepsLease():
			get := kv.GetOp(w.keys)
			get.KeysOnly = true
			gets = append(gets, get)
		}
	}
	if len(gets) > 0 {
		res, err := p.db.Txn(ctx, kv.Txn{Then: gets})
		if err != nil {
			return nil, err
		}
		for i, r := range res.Results {
			for _, item := range r.Items {
				old[gets[i].Range] = item
			}
		}
	}
	if len(compared) == 0 {
		return old, nil
	}
	items, err := p.db.GetMany(ctx, compared...)
	for key, item := range items {
		old[kv.Key(key)] = item
	}
	return old, err
}

// changesNothing recognizes the deletion of keys that do not exist. Where it cannot mark, it also
// recognizes a Set of what is stored already, so that an import can be repeated.
func (p *plan) changesNothing(w write, old kv.Item) bool {
	op := w.op
	absent := op.Kind == kv.OpDelete && old.Key == ""
	sameLease := op.KeepLease || (op.TTL == 0 && op.Lease == old.Lease)
	same := op.Kind == kv.OpSet && !p.canMark(w) && old.Key != "" && sameLease && bytes.Equal(op.Value, old.Value)
	if absent || same {
		p.require(w.keys, kv.TargetModRevision, int64(old.ModRevision))
	}
	return absent || same
}

// keepLease gives a write that keeps the record's lease the ID of that lease, which its marks need.
// The guards allow other writes of the record, because a counter may be busy.
func (p *plan) keepLease(w write, old kv.Item) {
	if !w.keepsLease() {
		return
	}
	p.require(w.keys, kv.TargetCreateRevision, int64(old.CreateRevision))
	p.require(w.keys, kv.TargetLease, int64(old.Lease))
	if old.Key != "" {
		w.op.Lease = old.Lease
		w.op.TTL = 0
	}
}

func (p *plan) require(keys kv.Range, target kv.Target, number int64) {
	p.guards = append(p.guards, kv.Compare{Range: keys, Target: target, Is: kv.Equal, Number: number})
}

// marks returns the operations that mark the records.
func (p *plan) marks(writes []write) (ops []kv.Op) {
	prepared := map[inventory.Table]bool{}
	for _, w := range writes {
		u := p.upkeep[w.table]
		if !prepared[w.table] {
			prepared[w.table] = true
			ops = append(ops, u.setup...)
		}
		for _, prefix := range u.markPrefixes {
			ops = append(ops, w.mark(prefix))
		}
	}
	return ops
}
