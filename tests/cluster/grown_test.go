package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/store/disk"
)

// TestFirstMemberDoesNotLeadAgain cuts off the initial member of a grown cluster while it replays the
// beginning of the log on an empty disk. Its newest configuration is then the one in which it was
// the only voter.
func TestFirstMemberDoesNotLeadAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		again := false
		c := NewCluster(t, 1, manual, WithConfig(func(i int, cfg *replkv.Config) {
			if cfg.TrailingLogBytes = 1; i == 0 && again { // appends have only a few entries
				cfg.InitialCluster, cfg.Join = nil, []string{"m1:1"}
			}
		}))
		c.sets(0, "early", 60, 10)
		c.Join()
		c.Join()
		c.settles(1, "m0 m1 m2")
		c.Lead(1)
		c.Crash(0)
		if _, err := c.DB(1).Remove(t.Context(), "m0"); err != nil {
			t.Fatal(err)
		}
		again, c.in.At(0).FS = true, disk.NewMem()
		c.Delay(0, 1, 20*time.Millisecond)
		c.Restart(0)
		c.watch("the first entries", func() bool { return c.DB(0).Status().LastLogIndex > 0 })
		c.Partition([]int{0}, []int{1, 2})
		term := c.DB(1).Status().Term
		abstains := func(campaigns uint64) {
			t.Helper()
			time.Sleep(20 * electionTimeout)
			if err := c.DB(0).Err(); err != nil {
				t.Fatalf("it has committed entries alone, and has stopped: %v", err)
			}
			if s := c.DB(0).Status(); s.Role == "leader" || len(s.Members) != 1 || s.Term > term+campaigns || s.Health.State != replkv.Unavailable {
				t.Fatalf("it is the %s of term %d with %d members, and %v; the cluster has term %d", s.Role, s.Term, len(s.Members), s.Health, term)
			}
		}
		abstains(0)
		c.Crash(0)
		c.Restart(0)
		abstains(1)
		c.Heal()
		c.settles(0, "m0 m1 m2")
		if now := c.DB(1).Status().Term; now > term+1 {
			t.Errorf("its return has caused %d elections", now-term)
		}
	})
}

// TestCommandFollowsEachChange checks the remedy for an answer that raft drops; see
// consensus.Node.Propose.
func TestCommandFollowsEachChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 2, manual)
		c.Join()
		c.settles(0, "m0 m1 m2")
		c.Quiesce()
		if s := c.DB(c.Leader()).Status(); s.AppliedIndex <= s.MembershipIndex {
			t.Errorf("the log ends with the promotion at index %d", s.MembershipIndex)
		}
	})
}
