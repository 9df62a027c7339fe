package kv

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/replkv/replkv/internal/base/retry"
)

// This file gives a record with a TTL and its index rows one lease. A transaction cannot attach other
// keys to a lease that it creates. So a temporary key with that TTL, the holder, comes first. The
// record's commit deletes the holder, or a later write does. Unlike a lease from Grant, such a lease ends
// with its last key, and any KV can create it.
//
// Nothing here revokes a lease. So deleting a holder is safe even if the commit's outcome is unknown: a
// record that has been committed keeps the lease, and a commit that arrives later fails as a whole.

const (
	// cleanupWait is how long a call waits for the deletion of its temporary keys.
	cleanupWait = time.Second
	// cleanupTimeout and cleanupAttempts limit that deletion, which goes on in the background. If it
	// fails, the keys end with their leases.
	cleanupTimeout  = time.Minute
	cleanupAttempts = 3
	// fenceTTL is far longer than an abandoned request can be on its way.
	fenceTTL = 30 * time.Second
)

// borrowLease gives w a lease for its TTL within the caller's Update, whose commit deletes the holder.
func (t IndexedTable[T]) borrowLease(tx *Tx, w *recordWrite[T]) error {
	update, ok := tx.from.(holderLender)
	if !ok {
		return invalid("this store's Update cannot create the lease for the TTL of an indexed record; use Grant and WithLease")
	}
	holder, err := update.LendHolder(fmt.Sprintf("%q%q", tx.prefix, t.indexPrefix()), w.TTL, func(s KV) (Item, func(), error) {
		t.Store = Sub(s, tx.prefix) // the table's own Store may be nil, or lack the prefix of a Tx.Sub
		release, err := t.ttlLeases(tx.ctx, w)
		return Item{Key: w.holder, Lease: w.Lease}, release, err
	})
	if err != nil {
		return err
	}
	w.Lease = holder.Lease
	return tx.Delete(holder.Key)
}

// ttlLeases gives each write with a TTL a lease and a holder. Call release unless the writes have deleted
// the holders, even if err is not nil.
func (t IndexedTable[T]) ttlLeases(ctx context.Context, writes ...*recordWrite[T]) (release func(), err error) {
	writes = slices.DeleteFunc(slices.Clone(writes), func(w *recordWrite[T]) bool { return w.TTL == 0 })
	if len(writes) == 0 {
		return func() {}, nil
	}
	prefix := t.indexPrefix() + "leases/" + rand.Text() + "/"
	var keys []string
	var create, remove Txn
	for i, w := range writes {
		w.holder = prefix + strconv.Itoa(i)
		keys = append(keys, w.holder)
		op := SetOp(w.holder, nil)
		op.TTL = w.TTL
		create.Then = append(create.Then, op)
		remove.Then = append(remove.Then, DeleteOp(op.Range))
	}
	create.If = []Compare{Absent(keys[0])} // see fenced
	release = func() { cleanUp(ctx, t.Store, remove) }
	if _, err := commitTxn(ctx, t.Store, create); err != nil {
		if OutcomeOf(err) == OutcomeNotDone {
			return func() {}, err
		}
		remove = fenced(remove, keys[0])
		return release, withOutcome(err, OutcomeNotDone)
	}
	items, err := t.Store.GetMany(ctx, keys...)
	if err != nil {
		return release, withOutcome(err, OutcomeNotDone)
	}
	for _, w := range writes {
		if w.Lease = items[w.holder].Lease; w.Lease == 0 {
			return release, notDone("", fmt.Errorf("%w: the TTL of %q passed before the record was written", ErrLeaseNotFound, w.key))
		}
	}
	return release, nil
}

// fenced is for a deletion that may overtake the creation of the temporary keys. If the first key does
// not exist yet, a short-lived fence takes its place, and makes the creation fail.
func fenced(remove Txn, first string) Txn {
	fence := SetOp(first, []byte("fence"))
	fence.TTL = fenceTTL
	remove.If = []Compare{ValueIs(first, nil)}
	remove.Else = []Op{fence}
	return remove
}

// cleanUp commits remove even if ctx is done. It waits for that after a cancellation, because the program
// may close the store next, but not beyond the deadline of ctx.
func cleanUp(ctx context.Context, s KV, remove Txn) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		// The caller's trace function must not run after the call has returned.
		ctx, cancel := context.WithTimeout(TraceWrites(context.WithoutCancel(ctx), nil), cleanupTimeout)
		defer cancel()
		for range cleanupAttempts {
			_, err := commitTxn(ctx, s, remove)
			if errors.Is(err, ErrQuota) { // only the fence needs space
				remove = Txn{Then: remove.Then}
			} else if err == nil || ctx.Err() != nil || (OutcomeOf(err) == OutcomeNotDone && !retry.Passes(err)) {
				return
			}
		}
	}()
	limit := cleanupWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	select {
	case <-done:
	case <-time.After(limit):
	}
}
