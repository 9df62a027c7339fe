package cluster_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
)

// These tests lose a founder in the first moments of its cluster.

// loseFounder returns three founders from a list. The cluster has recorded the directory of the
// follower lost, which is down, but that member has not confirmed the format.
func loseFounder(t *testing.T) (c *Cluster, lost int) {
	for range 50 { // the order of those two steps depends on raft's random timeouts
		c = assemble(t, 3)
		for i := range 3 {
			c.Delay(i, (i+1)%3, 5*time.Millisecond)
			c.Delay((i+1)%3, i, 5*time.Millisecond)
			c.Restart(i)
		}
		leader := -1
		for leader < 0 {
			time.Sleep(time.Millisecond)
			for i := range 3 {
				if lost = (i + 1) % 3; c.DB(i).Status().Role == "leader" && hook.Inspect(c.DB(i)).Knows(c.DB(lost)) {
					leader = i
					break
				}
			}
		}
		c.Crash(lost)
		c.writes(leader, "k")
		if c.DB(leader).Status().Format == 1 {
			return c, lost
		}
		c.kill((lost+1)%3, (lost+2)%3)
		c.in.At(lost).Out = true
	}
	t.Fatal("the format was always raised first")
	return nil, 0
}

func TestFounderLosesItsDiskAtFormat1(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, lost := loseFounder(t)
		c.in.At(lost).FS = disk.NewMem()
		c.Restart(lost)
		c.settles(lost, "m0 m1 m2")
		c.finds(lost, "k")
	})
}

func TestAdviceForAnUnconfirmedFounder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := assemble(t, 3)
		c.failsAt("found-done", 2)
		c.Restart(2)
		c.Restart(0)
		c.Restart(1)
		c.wait("a founder to fail", func() bool { return c.DB(2).Err() != nil })
		c.Crash(2)
		c.failsAt("")
		c.writes(0, "k")
		c.loseDisks(1)
		c.wait("the leader to step down", func() bool { return c.DB(0).Status().LeaderID == "" })
		c.Restart(2)
		time.Sleep(10 * electionTimeout)
		for range 20 { // the verdict depends on the latest request, so it varies
			time.Sleep(electionTimeout / 3)
			for _, i := range []int{0, 2} {
				advice := c.DB(i).Status().Health.Advice
				if !strings.HasPrefix(advice, "m2 may not vote") || !strings.Contains(advice, "replkv recover") {
					t.Fatalf("member %d advises: %s", i, advice)
				}
			}
		}
		c.kill(0, 1, 2)
	})
}
