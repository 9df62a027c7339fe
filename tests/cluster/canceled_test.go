package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestCanceledByOtherError checks calls whose ctx was canceled with the error of another call, as an
// errgroup does. They must not seem to have had the same result.
func TestCanceledByOtherError(t *testing.T) {
	db := replkvtest.Open(t)
	for name, store := range map[string]kv.KV{"DB": db, "client": replkvtest.Client(t, db)} {
		if _, err := store.Set(t.Context(), "there", nil); err != nil {
			t.Fatal(err)
		}
		_, missing := store.Get(t.Context(), "missing")
		ctx, cancel := context.WithCancelCause(t.Context())
		err := store.View(ctx, func(tx *replkv.ReadTx) error {
			cancel(missing)
			_, err := tx.Get("there")
			return err
		})
		_, getErr := store.Get(ctx, "there")
		_, setErr := store.Set(ctx, "there", nil)
		for call, err := range map[string]error{"View": err, "Get": getErr, "Set": setErr} {
			if !errors.Is(err, context.Canceled) || errors.Is(err, replkv.ErrNotFound) {
				t.Errorf("%s, %s: %v", name, call, err)
			}
		}
	}
}

// TestForeignErrno checks that errors of the operating system stop the store only if they come from
// the store's own disk.
func TestForeignErrno(t *testing.T) {
	db := replkvtest.Open(t)
	txn := replkv.Txn{}
	for i := range 1001 { // more than a Scan reads at a time
		txn.Then = append(txn.Then, kv.SetOp(fmt.Sprint(i), nil))
	}
	if _, err := db.Txn(t.Context(), txn); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	err := db.View(ctx, func(tx *replkv.ReadTx) error {
		for _, err := range tx.Scan(replkv.All()) {
			if err != nil {
				return err
			}
			cancel(syscall.ENOENT)
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Scan: %v", err)
	}
	loop := db.NewWatchLoop()
	if _, err := loop.Add(t.Context(), replkv.All(), func(replkv.Change, error) error { return syscall.EPIPE }, replkv.AfterRevision(0)); err != nil {
		t.Fatal(err)
	}
	if err := loop.Run(t.Context()); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("Run: %v", err)
	}
	if db.Err() != nil {
		t.Errorf("the store has stopped: %v", db.Err())
	}
}

// TestTimeoutIsNoCancellation checks that a write whose deadline has passed does not match
// context.Canceled, which programs take for an interruption by the user.
func TestTimeoutIsNoCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		leader := c.Leader()
		c.Partition([]int{leader})
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := c.DB(leader).Set(ctx, "k", nil); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		c.Heal()
	})
}
