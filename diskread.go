package replkv

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file contains the reads of the local state. They may wait for the disk, or for a write stall,
// so they run on other goroutines. Their errors are ready for the caller, with op as the name of the
// call.

// fromDisk returns the results of read, unless the call ends first. read may then keep running, so it
// must not use the caller's memory. See wait.Offload for discard.
func fromDisk[T any](ctx context.Context, db *DB, op string, read func() (T, error), discard func(T)) (T, error) {
	limit := db.ctx
	if op != "Scan" { // RequestTimeout does not apply to the pages of a scan
		limit = db.limit(ctx)
	}
	value, err := wait.Offload(ctx, limit, db.readers, func() (T, error) {
		value, err := read()
		if err != nil {
			db.diskFailed(err)
		}
		return value, err
	}, discard)
	if err != nil {
		var none T
		return none, db.readError(op, err)
	}
	return value, nil
}

// fromState is like fromDisk, for a read that can be repeated. If it meets damage, it waits for the repair.
func fromState[T any](ctx context.Context, db *DB, op string, read func() (T, error), discard func(T)) (T, error) {
	for {
		g := db.fsm.generation.Load()
		value, err := fromDisk(ctx, db, op, read, discard)
		if !errors.Is(err, ErrCorrupt) || !db.awaitRepair(ctx, g) {
			return value, err
		}
	}
}

// getLocal returns the item stored under key at revision rev, or at the newest revision if rev is 0.
func (db *DB) getLocal(ctx context.Context, key string, rev Revision) (Item, error) {
	if rev == 0 {
		if item, ok, err := db.state.GetCached(key); ok && err == nil {
			return item, nil
		} else if err != nil && !errors.Is(err, ErrCorrupt) {
			return Item{}, db.readError("Get", err)
		}
	}
	return fromState(ctx, db, "Get", func() (Item, error) { return db.state.Get(key, rev) }, nil)
}

// page is a part of a scan.
type page struct {
	items []Item
	rev   Revision
	more  bool
}

func (db *DB) scanLocal(ctx context.Context, r Range, p store.Page) (page, error) {
	return fromState(ctx, db, "Scan", func() (out page, err error) {
		out.items, out.rev, out.more, err = db.state.Scan(r, p)
		return out, err
	}, nil)
}

func (db *DB) txnLocal(ctx context.Context, t *Txn) (TxnResult, error) {
	t = cloneTxn(t)
	return fromState(ctx, db, "Txn", func() (TxnResult, error) { return db.state.ReadTxn(t) }, nil)
}

// cloneTxn returns a copy of a read-only transaction that shares no memory with it.
func cloneTxn(t *Txn) *Txn {
	c := *t
	c.If, c.Then, c.Else = slices.Clone(t.If), slices.Clone(t.Then), slices.Clone(t.Else)
	for i := range c.If {
		c.If[i].Value = bytes.Clone(c.If[i].Value)
	}
	for _, branch := range [][]Op{c.Then, c.Else} {
		for i := range branch {
			if op := &branch[i]; op.Kind == kv.OpTxn {
				op.Txn = cloneTxn(op.Txn)
			}
		}
	}
	return &c
}

// maxLeaseLists limits how many leases have their keys listed at a time, because each list can take 16 MiB.
const maxLeaseLists = 8

// leaseKeysLocal returns the keys of a lease, or ErrLeaseNotFound.
func (db *DB) leaseKeysLocal(ctx context.Context, op string, id LeaseID) ([]string, error) {
	return fromState(ctx, db, op, func() ([]string, error) {
		select {
		case db.leaseLists <- struct{}{}:
			defer func() { <-db.leaseLists }()
		case <-ctx.Done():
			return nil, kv.Ended(ctx)
		case <-db.ctx.Done():
			return nil, context.Cause(db.ctx)
		}
		keys, there, err := db.state.LeaseKeys(id)
		if err == nil && !there {
			err = ErrLeaseNotFound
		}
		return keys, err
	}, nil)
}
