package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// spread puts a round trip between all members, and waits until they have measured it.
func (c *Cluster) spread(members int, roundTrip time.Duration) {
	c.separate(members, roundTrip)
	time.Sleep(10 * time.Second)
}

func (c *Cluster) separate(members int, roundTrip time.Duration) {
	for i := range members {
		for j := range members {
			if i != j {
				c.Delay(i, j, roundTrip/2)
			}
		}
	}
}

// distant returns spread members with the default timeouts, which member 0 leads.
func distant(t *testing.T, members int, roundTrip time.Duration, opts ...Option) *Cluster {
	c := NewCluster(t, members, append(opts, patient(time.Second))...)
	c.Lead(0)
	c.spread(members, roundTrip)
	return c
}

// arrivals calls set independently, about once per millisecond, and returns the sorted latencies.
func arrivals(t *testing.T, set func(key string) error) []time.Duration {
	took, random := make([]time.Duration, 400), rand.New(rand.NewPCG(1, 2))
	var callers sync.WaitGroup
	for i := range took {
		callers.Go(func() {
			began := time.Now()
			if err := set(fmt.Sprint(i)); err != nil {
				t.Error(err)
			}
			took[i] = time.Since(began)
		})
		time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Millisecond)))
	}
	callers.Wait()
	slices.Sort(took)
	return took
}

func TestIndependentWritesDoNotWaitForEachOther(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 20 * time.Millisecond
		c := NewCluster(t, 3)
		leader := c.Leader()
		c.spread(3, roundTrip)
		for i, most := range []float64{1.2, 2.3} {
			db := c.DB((leader + i) % 3)
			took := arrivals(t, func(key string) error {
				_, err := db.Set(t.Context(), key, nil)
				return err
			})
			median := took[len(took)/2]
			t.Logf("%d hops from the leader: the median is %v, the slowest %v", i, median, took[len(took)-1])
			if float64(median) > most*float64(roundTrip) {
				t.Errorf("that is more than %v round trips", most)
			}
		}
	})
}

// TestDistantLeaderFailsWithFullWindow loses the leader's large messages while many entries are in
// flight. The followers must replace it, and each write must be applied once.
func TestDistantLeaderFailsWithFullWindow(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		leader := c.Leader()
		c.spread(3, 20*time.Millisecond)
		db := c.DB((leader + 1) % 3)
		term := db.Status().Term
		time.AfterFunc(300*time.Millisecond, func() { leaderFaults["large messages from it are lost"](c, leader) })
		took := arrivals(t, func(key string) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := db.Set(ctx, key, make([]byte, 2000))
			return err
		})
		if slowest := took[len(took)-1]; slowest > 12*time.Second || db.Status().Term == term {
			t.Errorf("the slowest write took %v, and the term went from %d to %d", slowest, term, db.Status().Term)
		}
		keys := 0
		for item, err := range db.Scan(t.Context(), replkv.Prefix("")) {
			if keys++; err != nil || item.Version != 1 {
				t.Fatalf("%s has version %d: %v", item.Key, item.Version, err)
			}
		}
		if keys != len(took) {
			t.Errorf("%d keys after %d writes", keys, len(took))
		}
	})
}
