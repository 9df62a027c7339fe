package cluster_test

import (
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
)

// TestUpdatesAreFair increments a single counter through all members. Callers on the leader see
// each change first, but must not starve the others. Nor must a follower starve a more distant one.
func TestUpdatesAreFair(t *testing.T) {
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
	end := time.Now().Add(2 * time.Second)
	var wg sync.WaitGroup
	for i := range done {
		wg.Go(func() {
			for time.Now().Before(end) {
				if _, err := c.DB(i).Update(t.Context(), func(tx *replkv.Tx) error {
					item, _ := tx.Get("counter")
					n, _ := strconv.Atoi(string(item.Value))
					return tx.Set("counter", strconv.AppendInt(nil, int64(n+1), 10))
				}); err != nil {
					t.Error(err)
				}
				done[i]++
			}
		})
	}
	wg.Wait()
	t.Logf("the leader is %d, commits: %v", lead, done)
	sum := done[0] + done[1] + done[2]
	for i, n := range done {
		if n < sum/10 {
			t.Errorf("member %d made %d of %d commits", i, n, sum)
		}
	}
}
