package concurrency_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestRun(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	everyStore(t, func(t *testing.T, store concurrency.Store) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var leases []kv.LeaseID
		broken := errors.New("broken")
		// run calls Run with a function that returns errs one after the other. Instead of returning
		// ErrSessionEnded, the function ends the session and returns the session context's error.
		run := func(errs ...error) error {
			leases = nil
			return concurrency.Run(ctx, store, 0, func(s *concurrency.Session) error {
				leases = append(leases, s.Lease())
				err := errs[len(leases)-1]
				if err == concurrency.ErrSessionEnded {
					if err := store.Revoke(ctx, s.Lease()); err != nil {
						t.Error(err)
					}
					<-s.Done()
					err = s.Context().Err() // functions in other packages would return this error
				}
				return err
			})
		}
		if err := run(nil); err != nil || len(leases) != 1 {
			t.Errorf("%v after %d calls", err, len(leases))
		}
		if err := run(concurrency.ErrSessionEnded, kv.ErrNoLeader, kv.ErrQuota, broken, nil); err != broken || len(leases) != 4 || leases[0] == leases[1] {
			t.Errorf("%v after %d calls", err, len(leases))
		}
		for _, id := range leases {
			if _, err := store.TimeToLive(ctx, id); !errors.Is(err, kv.ErrLeaseNotFound) {
				t.Errorf("a lease still exists: %v", err)
			}
		}
		calls := 0
		err := concurrency.Run(ctx, store, 0, func(s *concurrency.Session) error {
			calls++
			cancel()
			<-s.Done()
			leases = []kv.LeaseID{s.Lease()}
			return s.Err()
		})
		if !errors.Is(err, context.Canceled) || calls != 1 {
			t.Errorf("after ctx was canceled: %v after %d calls", err, calls)
		}
		if _, err := store.TimeToLive(context.Background(), leases[0]); !errors.Is(err, kv.ErrLeaseNotFound) {
			t.Errorf("the lease remains after ctx was canceled: %v", err)
		}
	})
}

// TestRunNoticesLostLease checks that Run continues if a call reports the loss of the lease before
// the session has noticed it.
func TestRunNoticesLostLease(t *testing.T) {
	sweep.Heavy(t)
	everyStore(t, func(t *testing.T, store concurrency.Store) {
		ctx, calls := t.Context(), 0
		other, err := store.Grant(ctx, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Revoke(ctx, other); err != nil {
			t.Fatal(err)
		}
		err = concurrency.Run(ctx, store, 0, func(s *concurrency.Session) error {
			calls++
			lease := other
			if calls == 1 {
				if err := store.Revoke(ctx, s.Lease()); err != nil {
					t.Error(err)
				}
				lease = s.Lease()
			}
			_, err := store.Set(ctx, "k", nil, kv.WithLease(lease))
			return err
		})
		if calls != 2 || !errors.Is(err, kv.ErrLeaseNotFound) { // the loss of another lease is an error like any other
			t.Errorf("%v after %d calls", err, calls)
		}
	})
}

// TestRunWhileMemberIsStopped checks that Run does not give up if a client's only member has stopped,
// because it may start again.
func TestRunWhileMemberIsStopped(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		c := dial(t, db)
		ctx, cancel := context.WithTimeout(t.Context(), sweep.Size(3*time.Minute, time.Hour))
		defer cancel()
		err := concurrency.Run(ctx, c, 0, func(s *concurrency.Session) error {
			if err := db.Close(); err != nil {
				t.Error(err)
			}
			_, err := c.Set(ctx, "k", nil)
			return err
		})
		if ctx.Err() == nil {
			t.Errorf("Run gave up: %v", err)
		}
	})
}

func TestRunWithClosedStore(t *testing.T) {
	db := replkvtest.Open(t)
	err := concurrency.Run(t.Context(), db, 0, func(s *concurrency.Session) error {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
		<-s.Done()
		return s.Err()
	})
	if !errors.Is(err, kv.ErrClosed) {
		t.Error(err)
	}
}
