package kv_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// deletions are the ways to delete the record "0".
var deletions = map[string]func(kv.IndexedTable[user], context.Context) error{
	"Clear":  kv.IndexedTable[user].Clear,
	"Delete": func(u kv.IndexedTable[user], ctx context.Context) error { return errOnly(u.Delete(ctx, "0")) },
	"BulkWriter": func(u kv.IndexedTable[user], ctx context.Context) error {
		w := u.BulkWriter(ctx)
		return errors.Join(w.Delete("0"), w.Delete("absent"), w.Flush())
	},
	"Update": func(u kv.IndexedTable[user], ctx context.Context) error {
		return errOnly(u.Store.Update(ctx, func(tx *kv.Tx) error { return u.In(tx).Delete("0") }))
	},
}

func TestDeletionWithACopyAboveTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.QuotaBytes = 1 << 20 })).DB(0)
		for name := range deletions {
			plantCopy(t, kv.Sub(db, name), "0")
		}
		var err error
		for filler := make([]byte, 256<<10); err == nil; time.Sleep(time.Second) {
			rand.Read(filler)
			_, err = db.Set(ctx, rand.Text(), filler)
		}
		if !errors.Is(err, kv.ErrQuota) {
			t.Fatal(err)
		}
		must(t, users(kv.Sub(db, "Update")).Build(ctx)) // an Update leaves the copy
		for name, remove := range deletions {
			if err := remove(users(kv.Sub(db, name)), ctx); err != nil {
				t.Errorf("%s: deletion above the quota failed: %v", name, err)
			}
			wantKeys(t, users(kv.Sub(db, name)).Scan(ctx, kv.All()), "")
		}
		wantNoValueWith(t, db, "private")
	})
}

// fullDisk refuses each transaction that sets a key.
type fullDisk struct{ kv.KV }

func refuseSets(txn kv.Txn) error {
	if slices.ContainsFunc(txn.Then, func(op kv.Op) bool { return op.Kind == kv.OpSet }) {
		return &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrQuota}
	}
	return nil
}

func (s fullDisk) Txn(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
	if err := refuseSets(txn); err != nil {
		return kv.TxnResult{}, err
	}
	return s.KV.Txn(ctx, txn)
}

func (s fullDisk) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return s.KV.Update(ctx, func(tx *kv.Tx) error {
		if err := fn(tx); err != nil {
			return err
		}
		return refuseSets(tx.Txn())
	})
}

func TestDeletionWithACopyOnAFullDisk(t *testing.T) {
	cipher, err := encrypt.New(rand.Text() + rand.Text()) // cannot read the copy
	must(t, err)
	for _, name := range []string{"Delete", "BulkWriter", "Clear", "Update"} {
		for _, declared := range [][]kv.Index[user]{nil, {byAge}} {
			t.Run(fmt.Sprint(name, len(declared)), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					db := replkvtest.Open(t)
					plantCopy(t, db, "0")
					table := users(fullDisk{db}, declared...)
					table.Codec = cipher.Codec(nil)
					must(t, deletions[name](table, t.Context()))
					wantKeys(t, users(db).Scan(t.Context(), kv.All()), "")
					wantCleanIndex(t, db)
					wantNoValueWith(t, db, "private")
				})
			})
		}
	}
}

// TestDeletionAfterAnOlderSweep ends a sweep as v0.5.0 does, which keeps the rows of a marked
// record that are still right.
func TestDeletionAfterAnOlderSweep(t *testing.T) {
	for name, remove := range deletions {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := replkvtest.Open(t)
				put(t, users(db, byAge), "0", user{})
				put(t, users(db), "0", user{})
				must(t, errOnly(db.Delete(t.Context(), ageFlag)))
				must(t, remove(users(db), t.Context()))
				if name == "Update" { // it must pass in a full store, so it cannot ask for a sweep
					table := users(db, byAge)
					must(t, table.Build(t.Context()))
					wantKeys(t, table.Find(t.Context(), "age", kv.All()), "")
					must(t, table.Rebuild(t.Context()))
				}
				wantCleanIndex(t, db)
			})
		})
	}
}
