package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
)

// wantHealth checks the verdicts of some members after they have had time to notice a change.
func (c ailing) wantHealth(want string, members ...int) {
	c.t.Helper()
	time.Sleep(5 * time.Second)
	for _, i := range members {
		if got := c.DB(i).Status().Health.String(); !strings.HasPrefix(got, want) {
			c.t.Errorf("member %d is %s; want %s", i, got, want)
		}
	}
}

func (c ailing) wantProbes(i, livez, readyz int) {
	c.t.Helper()
	for path, want := range map[string]int{"/livez": livez, "/readyz": readyz} {
		w := httptest.NewRecorder()
		if c.DB(i).HealthHandler().ServeHTTP(w, httptest.NewRequest("GET", path, nil)); w.Code != want {
			c.t.Errorf("%s of member %d: %d %s, want %d", path, i, w.Code, w.Body, want)
		}
	}
}

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		leader := c.Leader()
		follower, sick := (leader+1)%3, (leader+2)%3
		c.wantHealth("healthy", 0, 1, 2)

		c.hole.set(func(_ int, to string, bytes int) bool { return to == fmt.Sprint("m", sick) && bytes > 1400 })
		c.write(leader) // its heartbeats still arrive
		c.wantHealth(fmt.Sprintf("degraded: member m%d does not follow", sick), 0, 1, 2)
		c.wantProbes(follower, http.StatusOK, http.StatusOK)
		c.cure()
		c.wantHealth("healthy", 0, 1, 2)

		c.hole.set(func(from int, to string, _ int) bool { return from == sick && to == fmt.Sprint("m", leader) })
		c.wantHealth("unavailable", sick)
		c.wantProbes(sick, http.StatusOK, http.StatusServiceUnavailable)
		c.cure()

		c.Stop(sick)
		c.wantHealth("degraded", leader, follower)
		c.wantProbes(sick, http.StatusServiceUnavailable, http.StatusServiceUnavailable)

		// The one follower that is left cannot replace the leader.
		leaderFaults["large messages from it are lost"](c, leader)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c.DB(leader).Set(ctx, "k", make([]byte, 2000))
		c.wantHealth("unavailable: writes have been held up", leader, follower)
	})
}

// TestContactWithDeadLeader checks that the new leader knows when it last heard from the old one.
func TestContactWithDeadLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		old := c.Leader()
		time.Sleep(time.Minute)
		c.Crash(old)
		died := time.Now()
		if seen := c.DB(c.Leader()).Status().Members[old].LastContact; died.Sub(seen) > 2*time.Second {
			t.Errorf("the last contact was %v before the crash", died.Sub(seen))
		}
	})
}

// TestPlannedElections checks that no member takes a transfer for a failure, or the other way
// round.
func TestPlannedElections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var planned, unplanned atomic.Int32
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Events.LeaderChanged = func(e replkv.Election) {
				switch {
				case e.Planned:
					planned.Add(1)
				case e.LeaderID == "":
					unplanned.Add(1)
				}
			}
		}))
		for i := range 3 {
			c.Delay(i, (i+1)%3, time.Millisecond)
			c.Delay((i+1)%3, i, time.Millisecond)
		}
		during := func(change func()) (int32, int32) {
			time.Sleep(time.Second)
			planned.Store(0)
			unplanned.Store(0)
			change()
			time.Sleep(2 * time.Second)
			return planned.Load(), unplanned.Load()
		}
		if planned, unplanned := during(func() { c.DB(0).TransferLeadership(t.Context(), "") }); planned == 0 || unplanned > 0 {
			t.Errorf("a transfer caused %d planned and %d unplanned events", planned, unplanned)
		}
		if planned, unplanned := during(func() { c.Crash(c.Leader()) }); planned > 0 || unplanned == 0 {
			t.Errorf("a crash caused %d planned and %d unplanned events", planned, unplanned)
		}
	})
}
