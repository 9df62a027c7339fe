package concurrency_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// scanCounter counts the scans of the queue. Waiters share what they read only if they use the same
// one.
type scanCounter struct {
	concurrency.Store
	scans atomic.Int64
}

func (s *scanCounter) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	s.scans.Add(1)
	return s.Store.Update(ctx, fn)
}

// notComparable cannot be the key of a map.
type notComparable struct {
	concurrency.Store
	_ []byte
}

// TestManyWaiters lets callers wait for one lock through several stores, as if they were in several
// processes. Some of them give up, also many in a row. The others must get the lock one at a time
// and in order, with few scans.
func TestManyWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 150
		db := replkvtest.Open(t)
		counted := []*scanCounter{{Store: db}, {Store: db}}
		first := acquire(t.Context(), t, db, concurrency.LockConfig{})
		impatient, giveUp := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var holders atomic.Int64
		var got, want []int
		for i := range n {
			ctx, store := t.Context(), concurrency.Store(counted[i%2])
			if i%50 == 0 {
				store = notComparable{Store: db}
			}
			if i%7 == 0 || i > 60 && i < 100 {
				ctx = impatient
			} else {
				want = append(want, i)
			}
			wg.Go(func() {
				lock, err := concurrency.Acquire(ctx, store, "job", concurrency.LockConfig{})
				if err != nil {
					if ctx.Err() == nil {
						t.Error(err)
					}
					return
				}
				if holders.Add(1) != 1 {
					t.Errorf("caller %d shares the lock", i)
				}
				got = append(got, i)
				db.Set(ctx, "work", nil) // lets the others run
				holders.Add(-1)
				lock.Release(ctx)
			})
			synctest.Wait()
		}
		giveUp()
		if synctest.Wait(); len(got) > 0 {
			t.Fatalf("%v got the lock while it was held", got)
		}
		first.Release(t.Context())
		wg.Wait()
		if scans := counted[0].scans.Load() + counted[1].scans.Load(); !slices.Equal(got, want) || scans > 10 {
			t.Errorf("%d scans, and the order is %v", scans, got)
		}
	})
}
