package concurrency_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// holding calls work while it holds the lock "job". The context of work ends when work must stop.
type holding func(ctx context.Context, store concurrency.Store, work func(context.Context)) error

func holdInRun(ctx context.Context, store concurrency.Store, work func(context.Context)) error {
	return concurrency.Run(ctx, store, 0, func(s *concurrency.Session) error {
		_, err := concurrency.NewElection(s, "job").Campaign(s.Context(), nil)
		if err == nil {
			work(s.Context())
		}
		return err
	})
}

// holdInDo does not close its session, so the lease has to expire.
func holdInDo(ctx context.Context, store concurrency.Store, work func(context.Context)) error {
	s, err := concurrency.NewSession(ctx, store, 0)
	if err != nil {
		return err
	}
	err = concurrency.NewMutex(s, "job").Do(ctx, func(ctx context.Context, _ concurrency.Token) error {
		work(ctx)
		return nil
	})
	if errors.Is(err, concurrency.ErrSessionEnded) {
		return nil
	}
	return err
}

func TestSuccessorWaitsForAFunctionThatStops(t *testing.T) {
	for _, tt := range []struct {
		name     string
		stopping time.Duration
		disturb  func(c *replkvtest.Cluster, cancel func())
	}{
		{"canceled", time.Minute, func(_ *replkvtest.Cluster, cancel func()) { cancel() }},
		{"cut off", 2900 * time.Millisecond, func(c *replkvtest.Cluster, _ func()) { c.Partition([]int{1, 2}) }},
		{"after an outage", time.Minute, func(c *replkvtest.Cluster, _ func()) {
			c.Partition([]int{0}, []int{1}, []int{2})
			time.Sleep(20 * time.Second)
			c.Heal()
		}},
	} {
		for name, hold := range map[string]holding{"Run": holdInRun, "Do": holdInDo} {
			t.Run(tt.name+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := replkvtest.NewCluster(t, 3)
					c.Lead(1)
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					began := make(chan struct{})
					var stopped time.Time
					var wg sync.WaitGroup
					wg.Go(func() {
						err := hold(ctx, c.DB(0), func(ctx context.Context) {
							close(began)
							<-ctx.Done()
							time.Sleep(tt.stopping)
							stopped = time.Now()
						})
						if err != nil {
							t.Error(err)
						}
					})
					<-began
					tt.disturb(c, cancel)
					next, err := concurrency.Acquire(t.Context(), c.DB(1), "job", concurrency.LockConfig{})
					acquired := time.Now()
					wg.Wait()
					if err != nil {
						t.Fatal(err)
					}
					defer next.Release(t.Context())
					if gap := acquired.Sub(stopped); gap < 0 || gap > concurrency.DefaultTTL+time.Second {
						t.Errorf("the successor has begun %v after the function has returned", gap)
					}
				})
			})
		}
	}
}

// A function that is slow to stop keeps only the locks that it still holds.
func TestStoppingFunctionLeavesQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		lock(t, concurrency.NewMutex(newSession(t, db, 0), "awaited"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := concurrency.Run(ctx, db, 0, func(s *concurrency.Session) error {
			released := concurrency.NewMutex(s, "released")
			lock(t, released)
			lock(t, concurrency.NewMutex(s, "held"))
			_, err := concurrency.NewMutex(s, "awaited").Lock(t.Context())
			wantError(t, "Lock", err, concurrency.ErrSessionEnded)
			wantError(t, "Unlock", released.Unlock(t.Context()), concurrency.ErrSessionEnded)
			time.Sleep(2 * concurrency.DefaultTTL)
			for name, want := range map[string]int{"awaited": 1, "released": 0, "held": 1} {
				if keys := keysOf(t, db, name); len(keys) != want {
					t.Errorf("the lock %q has the keys %q, want %d", name, keys, want)
				}
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// noRenewals fails all keep-alives after a time.
type noRenewals struct {
	concurrency.Store
	after time.Time
}

func (s noRenewals) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	if time.Now().After(s.after) {
		return 0, kv.ErrNoLeader
	}
	return s.Store.KeepAliveOnce(ctx, id)
}

func TestResumedSessionHasAMargin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		lease, err := db.Grant(t.Context(), 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		s, err := concurrency.ResumeSession(t.Context(), noRenewals{db, began}, lease)
		if err != nil {
			t.Fatal(err)
		}
		<-s.Done()
		if lasted := time.Since(began); lasted != 8*time.Second {
			t.Errorf("the session has lasted %v, want 8s", lasted)
		}
	})
}
