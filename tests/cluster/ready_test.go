package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestNotReadyWhileBehind has a member that hears the leader's heartbeats, but does not get its
// entries.
func TestNotReadyWhileBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		leader := c.Leader()
		behind := (leader + 1) % 3
		c.hole.set(func(_ int, to string, bytes int) bool { return to == fmt.Sprint("m", behind) && bytes > 1400 })
		c.write(leader)
		c.wantProbes(behind, http.StatusOK, http.StatusServiceUnavailable)
		if h := c.DB(behind).Status().Health; h.State != replkv.Unavailable || h.Cause != replkv.CauseCatchingUp {
			t.Errorf("the verdict is %v", h)
		}
		c.cure()
		c.wantProbes(behind, http.StatusOK, http.StatusOK)
	})
}

func TestReadyDuringTransfers(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range 3 {
			c.Delay(i, (i+1)%3, 21*time.Millisecond)
			c.Delay((i+1)%3, i, 21*time.Millisecond)
			for _, work := range []func(){func() { c.write(i) }, func() { c.wantProbes(i, http.StatusOK, http.StatusOK) }} {
				wg.Go(func() {
					for ; ctx.Err() == nil; time.Sleep(7 * time.Millisecond) {
						work()
					}
				})
			}
		}
		for range 5 {
			time.Sleep(time.Second)
			if err := c.DB(c.Leader()).TransferLeadership(ctx, ""); err != nil {
				t.Error(err)
			}
		}
		cancel()
		wg.Wait()
	})
}
