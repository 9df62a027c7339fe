package quota

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file finds out how much disk space an operation needs, and claims it.

var errNoRoomToWrite = fmt.Errorf("%w: the disk has too little room for a write of this size", kv.ErrQuota)

var errNoRoomToDelete = fmt.Errorf("%w: the disk is too full for this deletion, because deleted keys take space until they leave the history: "+
	"compact the history or wait for that, delete fewer keys at a time, or free space on the fullest member's disk", kv.ErrQuota)

// Admit returns an error if the quota or the disk has no room for op. Otherwise it adds the space that op needs to claim. It may
// wait for operations in progress.
func (q *Quota) Admit(ctx context.Context, op *command.Op, claim *Claim) error {
	if err := q.checkGrowth(op); err != nil || !q.budget.tight.Load() {
		return err
	}
	n := q.cost(op, claim.bytes)
	if n.bytes == 0 {
		return nil
	}
	retry, err := q.try(op, n, claim)
	if retry == nil {
		return err
	}
	if claim.waits.IsZero() {
		claim.waits = time.Now()
	}
	ctx, cancel := q.cfg.Deadline(ctx)
	defer cancel()
	for ; retry != nil; retry, err = q.try(op, n, claim) {
		q.refresh()
		select {
		case <-retry:
		case <-ctx.Done():
			return kv.Ended(ctx)
		case <-q.cfg.Ctx.Done():
			return context.Cause(q.cfg.Ctx)
		}
	}
	return err
}

// try claims n for op, refuses it, or returns what to wait for.
func (q *Quota) try(op *command.Op, n need, claim *Claim) (retry <-chan struct{}, err error) {
	if q.budget.peersRefuse(claim, n, time.Now()) {
		return nil, errNoRoomToDelete
	}
	if ok, retry := q.budget.claim(claim, n); ok || retry != nil {
		return retry, nil
	}
	if !n.grows {
		return nil, errNoRoomToDelete
	}
	if _, _, leads := q.cfg.Node.Leader(); leads || !q.cfg.Dir.HasPeers() {
		return nil, cmp.Or(q.Refusal(), errNoRoomToWrite)
	}
	if err := q.checkGrowth(op); err != nil {
		return nil, err
	}
	_, retry = q.budget.claimBeyond(claim, n) // the leader and a majority may have room
	return retry, nil
}

// refresh has the disk measured if that could help a caller that waits.
func (q *Quota) refresh() {
	if q.budget.outdated() {
		wait.Wake(q.remeasure)
	}
}

// Release ends a claim.
func (q *Quota) Release(c Claim) {
	if c.bytes > 0 {
		q.budget.release(c, q.cfg.Dir.State.State().Revision)
		q.refresh()
	}
}

// MayExpire reports whether the disk has room to delete the keys of a lease that a TTL has created. It does not block.
func (q *Quota) MayExpire(keys, keyBytes uint64) bool {
	if !q.budget.tight.Load() {
		return true
	}
	var c Claim
	ok, retry := q.budget.claim(&c, deletionOf(int64((keys+1)*rowBytes+keyCopies*keyBytes)))
	q.budget.release(c, q.cfg.Dir.State.State().Revision+1)
	if retry != nil {
		wait.Wake(q.remeasure)
	}
	return ok
}

// A change writes its key up to four times, in rows and in the log, and its value twice. rowBytes is what the rows add after compression.
const keyCopies, valueCopies, rowBytes = 4, 2, 32

func changeBytes(key, value int) int64 { return int64(keyCopies*key + valueCopies*value + rowBytes) }

// cost estimates what op writes. It is zero for operations that are never refused. claimed is what the earlier
// operations of its batch need.
func (q *Quota) cost(op *command.Op, claimed int64) (n need) {
	switch op.Kind {
	case command.Set, command.Add, command.Grant:
		n.bytes = changeBytes(len(op.Key), len(op.Value))
	case command.Delete:
		n = deletionOf(q.costOfDeleting(kv.Key(string(op.Key)), op.MaxKeys, claimed))
	case command.DeleteRange:
		r := kv.Between(string(op.Key), string(op.To))
		if op.Open {
			r = kv.From(string(op.Key))
		}
		n = deletionOf(q.costOfDeleting(r, op.MaxKeys, claimed))
	case command.Txn:
		for step := range command.Steps(op.Txn) {
			if kind := opkind.OfStep(step.Kind); kind.Deletes {
				bytes := q.costOfDeleting(step.Range, op.MaxKeys, claimed+n.bytes)
				n.bytes, n.deleted = n.bytes+bytes, n.deleted+bytes
			} else if key, _ := step.Range.Single(); kind.Grows {
				n.bytes += changeBytes(len(key), len(step.Value))
			}
		}
	}
	n.grows = op.Grows()
	return n
}

func deletionOf(bytes int64) need { return need{bytes: bytes, deleted: bytes} }

// costOfDeleting leaves out the keys of leases from Grant, so that locks are always released. most is 0 if only the format
// limits the number of keys. It guesses only while there is so much room beyond claimed that the guess cannot cause a refusal.
func (q *Quota) costOfDeleting(r kv.Range, most uint64, claimed int64) (bytes int64) {
	scarce := q.DiskFull() || q.budget.limit.active.Load()
	if key, single := r.Single(); single && !scarce {
		return changeBytes(len(key), 0)
	}
	if !scarce && q.Room()-claimed > keyCopies*store.MaxRangeBytes+rowBytes*mostRangeKeys { // reading the keys would slow it down
		return q.step.Load()
	}
	// After an error, apply has the last word.
	items, _, _, _ := q.cfg.Dir.State.Scan(r, store.Page{KeysOnly: true, Limit: int(cmp.Or(most, mostRangeKeys)), MaxBytes: store.MaxRangeBytes})
	for _, item := range items {
		if item.Lease == 0 || !q.granted(item.Lease) {
			bytes += changeBytes(len(item.Key), 0)
		}
	}
	return bytes
}

// mostRangeKeys is how many keys the format lets one operation delete.
const mostRangeKeys = 100_000

func (q *Quota) granted(id kv.LeaseID) bool {
	table := hidden.Of(q.cfg.Dir.State)
	table.Lock()
	defer table.Unlock()
	l, _ := table.Get(id)
	return !l.Own
}
