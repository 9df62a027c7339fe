package cluster_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestAddOnceAcrossRetries adds through members and remote clients while leaders are cut off, in
// turns from the requests and from the answers of the others. Each call must add exactly once.
func TestAddOnceAcrossRetries(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var sums sync.Map
		var calls atomic.Int64
		var stop atomic.Bool
		var callers sync.WaitGroup
		for _, s := range []replkv.Adder{c.DB(0), c.DB(1), c.DB(2), c.Client(), c.Client()} {
			callers.Go(func() {
				for ; !stop.Load(); time.Sleep(electionTimeout / 50) {
					sum, err := s.Add(ctx, "n", 1)
					if _, twice := sums.LoadOrStore(sum, true); err != nil || twice {
						t.Errorf("sum %d, returned before: %v; %v", sum, twice, err)
						return
					}
					calls.Add(1)
				}
			})
		}
		for i := range sweep.Size(2, 6) {
			lead := c.Leader()
			if i%2 == 0 {
				c.Partition([]int{(lead + 1) % 3, (lead + 2) % 3})
			} else {
				c.in.Cut(lead, (lead+1)%3) // the member's writes are applied, but it does not learn of it
			}
			time.Sleep(4 * electionTimeout)
			c.Heal()
			time.Sleep(2 * electionTimeout)
		}
		stop.Store(true)
		callers.Wait()
		if sum, err := c.DB(0).Add(ctx, "n", 0); err != nil || sum != calls.Load() || sum < 100 {
			t.Errorf("the counter is %d after %d calls; %v", sum, calls.Load(), err)
		}
	})
}
