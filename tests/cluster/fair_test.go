package cluster_test

import (
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestUpdatesAreFair increments a single counter through all members. Callers on the leader see
// each change first, but must not starve the others. Nor must a follower starve a more distant one.
func TestUpdatesAreFair(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for _, slowest := range []time.Duration{time.Millisecond, 2 * time.Millisecond} {
		t.Run(slowest.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { updatesAreFair(t, slowest) })
		})
	}
}

func updatesAreFair(t *testing.T, slowest time.Duration) {
	c := NewCluster(t, 3)
	lead, done := c.Leader(), make([]int, 3)
	for i := range 3 {
		for j := range 3 {
			if i != j {
				c.Delay(i, j, time.Millisecond)
			}
		}
	}
	c.Delay((lead+1)%3, lead, slowest)
	sum := c.increment(t, 1, 2*time.Second, done)
	t.Logf("the leader is %d, commits: %v", lead, done)
	for i, n := range done {
		if n < sum/10 {
			t.Errorf("member %d made %d of %d commits", i, n, sum)
		}
	}
}

// TestContendedKeyIsNotIdle has many callers on each member. The leader's commits take one round trip.
func TestContendedKeyIsNotIdle(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const roundTrip, roundTrips = 2 * time.Millisecond, 500
		c := NewCluster(t, 3)
		lead, done := c.Leader(), make([]int, 3)
		c.spread(3, roundTrip)
		began := time.Now()
		sum := c.increment(t, 8, roundTrips*roundTrip, done)
		each := float64(time.Since(began)) / float64(sum) / float64(roundTrip)
		t.Logf("the leader is %d, commits: %v, round trips for each: %.2f", lead, done, each)
		if each > 1.5 {
			t.Error("that is more than 1.5")
		}
		for i, n := range done {
			if n < sum/16 {
				t.Errorf("member %d made %d of %d commits", i, n, sum)
			}
		}
	})
}

// increment lets some callers on each member increment one counter for a while. It counts each member's
// commits in done, and returns their sum.
func (c *Cluster) increment(t *testing.T, callers int, d time.Duration, done []int) (sum int) {
	end := time.Now().Add(d)
	var wg sync.WaitGroup
	var counting sync.Mutex
	for caller := range callers * len(done) {
		i := caller % len(done)
		wg.Go(func() {
			for time.Now().Before(end) {
				if _, err := c.DB(i).Update(t.Context(), func(tx *replkv.Tx) error {
					item, _ := tx.Get("counter")
					n, _ := strconv.Atoi(string(item.Value))
					return tx.Set("counter", strconv.AppendInt(nil, int64(n+1), 10))
				}); err != nil {
					t.Error(err)
				}
				counting.Lock()
				done[i]++
				sum++
				counting.Unlock()
			}
		})
	}
	wg.Wait()
	return sum
}
