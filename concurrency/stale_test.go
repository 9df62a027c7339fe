package concurrency_test

import (
	"context"
	"testing"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/stale"
	"github.com/replkv/replkv/kv"
)

func TestStaleReadsFindALockFree(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		first := concurrency.NewMutex(newSession(t, leader, 0), "job")
		lock(t, first)
		second := concurrency.NewMutex(newSession(t, behind, 0), "job")
		queued(t, behind, "job", 1)
		unlock(t, first)
		if _, err := second.TryLock(t.Context()); err != nil {
			t.Errorf("TryLock of a released lock: %v", err)
		}
	})
}

// readsElsewhere is like a client whose reads go to another member than its writes.
type readsElsewhere struct {
	kv.Store
	reads kv.Store
}

func (s readsElsewhere) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return s.reads.Get(ctx, key, opts...)
}

func (s readsElsewhere) View(ctx context.Context, fn func(*kv.ReadTx) error, opts ...kv.ReadOption) error {
	return s.reads.View(ctx, fn, opts...)
}

func TestStaleReadsLeaveNoKeyAfterATimeout(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		lock(t, concurrency.NewMutex(newSession(t, leader, 0), "job"))
		for lostAnswers := range 2 {
			s := newSession(t, &late{Store: readsElsewhere{leader, behind}, atOnce: true, next: lostAnswers}, 0)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := concurrency.NewMutex(s, "job").Lock(ctx)
			cancel()
			wantError(t, "Lock", err, context.DeadlineExceeded)
			until(t, "the key to be deleted", func() bool { return places(t, leader, s) == 0 })
		}
	})
}

type refusesUpdates struct{ kv.KV }

func (refusesUpdates) Update(context.Context, func(*kv.Tx) error) (kv.Revision, error) {
	return 0, &kv.Error{Err: kv.ErrReadOnly}
}

func TestStaleReadsFindTheLeader(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		token, err := concurrency.NewElection(newSession(t, leader, 0), "job").Campaign(t.Context(), []byte("ann"))
		if err != nil {
			t.Fatal(err)
		}
		for _, store := range []kv.KV{behind, refusesUpdates{leader}} {
			if it, err := concurrency.Leader(t.Context(), store, "job"); string(it.Value) != "ann" {
				t.Errorf("Leader through %T = %q, %v, want ann", store, it.Value, err)
			}
		}
		if rev, err := leader.Revision(t.Context()); rev != kv.Revision(token) {
			t.Errorf("the revision after Leader is %d, %v, want %d", rev, err, token)
		}
	})
}
