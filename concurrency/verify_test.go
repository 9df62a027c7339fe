package concurrency_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func succeed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func errOf[T any](_ T, err error) error { return err }

func TestSessionEndsWithTheKeyOfItsLock(t *testing.T) {
	for name, damage := range map[string]func(context.Context, kv.KV, kv.Item) error{
		"deleted": func(ctx context.Context, s kv.KV, key kv.Item) error { return errOf(s.Delete(ctx, key.Key)) },
		"created again": func(ctx context.Context, s kv.KV, key kv.Item) error {
			return errors.Join(errOf(s.Delete(ctx, key.Key)), errOf(s.Set(ctx, key.Key, nil, kv.WithLease(key.Lease))))
		},
		"without its lease": func(ctx context.Context, s kv.KV, key kv.Item) error { return errOf(s.Set(ctx, key.Key, nil)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				db := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.MaxTxnOps = 8 })).DB(0)
				store := kv.SubStore(replkvtest.Client(t, db), "tenant/")
				s := newSession(t, store, 0)
				for i := range 30 {
					lock(t, concurrency.NewMutex(s, fmt.Sprint("jobs/", i)))
				}
				time.Sleep(time.Minute)
				succeed(t, s.Err())
				key, err := concurrency.Leader(ctx, store, "jobs/17")
				succeed(t, err, damage(ctx, store, key))
				time.Sleep(concurrency.DefaultTTL / 3)
				if err := s.Err(); !errors.Is(err, concurrency.ErrSessionEnded) || !errors.Is(err, concurrency.ErrNotHeld) {
					t.Errorf("the session's error is %v", err)
				}
			})
		})
	}
}

// hookedReads calls a function before each Txn that only reads, and fails the Txn with its error.
type hookedReads struct {
	concurrency.Store
	before func() error
}

func (s hookedReads) Txn(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
	if txn.ReadOnly() {
		if err := s.before(); err != nil {
			return kv.TxnResult{}, err
		}
	}
	return s.Store.Txn(ctx, txn)
}

func TestHealthyLocksSurviveTheirReads(t *testing.T) {
	var m *concurrency.Mutex
	for name, before := range map[string]func() error{
		"the read fails":        func() error { return kv.ErrPermissionDenied },
		"the read is late":      func() error { time.Sleep(time.Minute); return nil },
		"a release overtakes":   func() error { m.Unlock(context.Background()); return nil },
		"a new place overtakes": func() error { return errors.Join(m.Unlock(context.Background()), errOf(m.Lock(context.Background()))) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSession(t, hookedReads{replkvtest.Open(t), before}, 0)
				m = concurrency.NewMutex(s, "a")
				lock(t, m)
				time.Sleep(2 * time.Minute)
				succeed(t, s.Err())
			})
		})
	}
}

func TestOneReadCoversManyLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int64
		s := newSession(t, hookedReads{replkvtest.Open(t), func() error { reads.Add(1); return nil }}, 0)
		time.Sleep(41 * time.Second)
		if n := reads.Load(); n != 0 {
			t.Errorf("a session without locks has read %d times", n)
		}
		for i := range 1500 {
			lock(t, concurrency.NewMutex(s, fmt.Sprint(i)))
		}
		time.Sleep(40 * time.Second)
		if n := reads.Load(); n != 20 || s.Err() != nil {
			t.Errorf("ten renewals have read %d times, want twice each: %v", n, s.Err())
		}
	})
}

// replaceable stands for a client whose address another store takes. It has only a session's calls.
type replaceable struct {
	concurrency.Store // nil
	db                atomic.Pointer[replkv.DB]
}

func (s *replaceable) Grant(ctx context.Context, ttl time.Duration, opts ...kv.GrantOption) (kv.LeaseID, error) {
	return s.db.Load().Grant(ctx, ttl, opts...)
}

func (s *replaceable) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	return s.db.Load().KeepAliveOnce(ctx, id)
}

func (s *replaceable) Revoke(ctx context.Context, id kv.LeaseID) error {
	return s.db.Load().Revoke(ctx, id)
}

func (s *replaceable) Txn(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
	return s.db.Load().Txn(ctx, txn)
}

func restore(t *testing.T, backup *bytes.Buffer) *replkv.DB {
	cfg := replkv.Config{Dir: t.TempDir()}
	succeed(t, errOf(replkv.Restore(t.Context(), cfg, backup)))
	db, err := replkv.Open(cfg)
	succeed(t, err)
	t.Cleanup(func() { succeed(t, db.Close()) })
	return db
}

func TestRestoreEndsSessionsWithLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		old := replkvtest.Open(t)
		store := new(replaceable)
		store.db.Store(old)
		released, taken, plain := newSession(t, store, 0), newSession(t, store, 0), newSession(t, store, 0)
		billing := concurrency.NewMutex(released, "billing")
		lock(t, billing)
		var backup bytes.Buffer
		succeed(t, errOf(old.Backup(ctx, &backup)))
		unlock(t, billing)
		lock(t, concurrency.NewMutex(taken, "report"))

		restored := restore(t, &backup)
		store.db.Store(restored)
		time.Sleep(concurrency.DefaultTTL / 3)
		if released.Err() == nil || taken.Err() == nil || plain.Err() != nil {
			t.Fatalf("the sessions have the errors %v and %v, and the one without locks has %v", released.Err(), taken.Err(), plain.Err())
		}
		time.Sleep(2 * concurrency.DefaultTTL)
		if left := keysOf(t, restored, "billing"); len(left) != 0 {
			t.Errorf("the released lock still has the keys %q", left)
		}
	})
}

func TestEarlierRestoreEndsNoSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		old := replkvtest.Open(t)
		dead := newSession(t, old, 0)
		token := lock(t, concurrency.NewMutex(dead, "billing"))
		var backup bytes.Buffer
		succeed(t, errOf(old.Backup(ctx, &backup)))
		restored := restore(t, &backup)

		holder, err := concurrency.ResumeSession(ctx, restored, dead.Lease())
		succeed(t, err)
		defer holder.Close(ctx)
		if got := lock(t, concurrency.NewMutex(holder, "billing")); got != token {
			t.Errorf("the resumed lock has the token %d, want %d", got, token)
		}
		lease, err := restored.Grant(ctx, concurrency.DefaultTTL)
		succeed(t, err)
		loser, err := concurrency.ResumeSession(ctx, restored, lease)
		succeed(t, err)
		defer loser.Close(ctx)
		wantError(t, "TryLock", errOf(concurrency.NewMutex(loser, "billing").TryLock(ctx)), concurrency.ErrLocked)
		time.Sleep(time.Minute)
		succeed(t, holder.Err(), loser.Err())
	})
}
