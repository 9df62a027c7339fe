package cluster_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
)

// refuses opens member i, which the cluster must not accept. It waits until the member stops with
// an error that matches want and whose text contains say, and checks that the member cannot be
// opened again.
func (c *Cluster) refuses(i int, want error, say string) {
	c.t.Helper()
	m := c.in.Members[i]
	if m.Down { // the refusal may arrive before Open returns
		if err := c.in.Open(i); errors.Is(err, want) && strings.Contains(err.Error(), say) {
			return
		} else if err != nil {
			c.t.Fatalf("member %d: %v", i, err)
		}
	}
	select {
	case <-m.DB().Done():
	case <-time.After(timeout):
		c.t.Fatalf("member %d is not refused: %+v", i, m.DB().Status())
	}
	if err := m.DB().Err(); !errors.Is(err, want) || !strings.Contains(err.Error(), say) {
		c.t.Errorf("member %d stopped with %q, want %q and %q", i, err, want, say)
	}
	if err := m.DB().Close(); err != nil {
		c.t.Error(err)
	}
	m.Down = true
	if want != replkv.ErrWrongCluster {
		if err := c.in.Open(i); !errors.Is(err, want) {
			c.t.Errorf("the refused directory could be opened again: %v", err)
		}
	}
}

// writes checks that the cluster works, by writing a key through the given member.
func (c *Cluster) writes(by int, key string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if _, err := c.DB(by).Set(ctx, key, nil); err != nil {
		c.t.Fatal(err)
	}
}

// TestWipedMember checks that a member with a known ID but an empty directory cannot vote, because
// it lacks what its predecessor had acknowledged. Once the old member has been removed, the new one
// may join.
func TestWipedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, byMajority)
		c.writes(0, "before")
		c.knows(0, 2) // until then, the others could not tell the old directory from a new one
		c.knows(1, 2)
		c.Crash(2)
		c.in.Members[2].FS = disk.NewMem()
		c.refuses(2, replkv.ErrStaleIdentity, "remove m2")
		c.writes(0, "after")

		// A joining member with the old ID is also refused until the old member is removed.
		c.in.Bootstrapped = 2
		c.in.Members[2].FS = disk.NewMem()
		c.refuses(2, replkv.ErrStaleIdentity, "remove m2")
		c.Remove(0, 2)
		c.in.Members[2].FS, c.in.Members[2].Out = disk.NewMem(), false
		c.Restart(2)
		c.wait("the member to be a voter", func() bool { return c.voter(0, 2) })
	})
}

// TestWipedVoterDoesNotElect covers a write that two of three members have acknowledged. One of
// them loses its disk, and the other crashes. The third member lacks the write, so it must not be
// elected with the vote of the wiped one. Instead, the cluster must wait for the crashed member.
// This must hold if the third member was shut down properly and still knows the wiped member's
// former directory. It must also hold if the third member has forgotten that directory in a crash
// and no leader is there to tell it.
func TestWipedVoterDoesNotElect(t *testing.T) {
	for name, end := range map[string]func(c *Cluster, i int){"stopped": (*Cluster).Stop, "crashed": (*Cluster).Crash} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { wipedVoter(t, end, manual) })
			synctest.Test(t, func(t *testing.T) { wipedVoter(t, end, byMajority) })
		})
	}
}

func wipedVoter(t *testing.T, end func(c *Cluster, i int), mode Option) {
	c := NewCluster(t, 3, mode)
	leader := c.Leader()
	behind, wiped := (leader+1)%3, (leader+2)%3
	c.writes(leader, "all know")
	if err := c.CheckEqual(); err != nil {
		t.Fatal(err)
	}
	end(c, behind)
	c.writes(leader, "two know")
	c.Crash(leader)
	c.Crash(wiped)
	c.in.Members[wiped].FS = disk.NewMem()
	c.Restart(behind)
	c.in.Open(wiped)
	for end := time.Now().Add(20 * electionTimeout); time.Now().Before(end); time.Sleep(electionTimeout) {
		if s := c.DB(behind).Status(); s.LeaderID != "" {
			t.Fatalf("%s is the leader, but lacks the newest write", s.LeaderID)
		}
	}
	c.Restart(leader)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if _, err := c.DB(behind).Get(ctx, "two know"); err != nil {
		t.Fatal(err)
	}
	if c.majority {
		c.refuses(wiped, replkv.ErrStaleIdentity, "if")
	} else {
		c.staysOut(wiped, "is registered with a different directory")
		c.Stop(wiped)
	}
	c.Remove(leader, wiped)
}

// TestCopiedDirectory starts two processes with copies of the same directory. The first to announce
// itself is accepted as the member, and the other is refused.
func TestCopiedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		c.writes(0, "k")
		c.Stop(2)
		copied := disk.Crash(c.in.Members[2].FS, 0) // everything has been synced
		c.Restart(2)
		c.WaitReady()
		c.knows(0, 2)

		// The copy runs on another host, at the same time as the original.
		twin := c.in.Add()
		c.in.Members[twin].ID, c.in.Members[twin].FS, c.in.Members[twin].Out = "m2", copied, true
		c.refuses(twin, replkv.ErrStaleIdentity, "copy, or was restored from a backup")
		if err := c.DB(2).Err(); err != nil {
			t.Fatal(err)
		}
		c.writes(2, "after")
	})
}

// knows waits until one member (by) has applied the log entry in which another (i) announced its
// latest start.
func (c *Cluster) knows(by, i int) {
	c.t.Helper()
	c.wait("the latest start of a member to be announced", func() bool { return hook.Inspect(c.DB(by)).Knows(c.DB(i)) })
}

// TestRolledBackDirectory checks that a directory restored from an old copy is refused, because it
// lacks what the member has acknowledged since. This must hold however often it is started before
// another member sees it.
func TestRolledBackDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		c.writes(0, "old")
		c.Stop(2)
		backup := disk.Crash(c.in.Members[2].FS, 0)
		c.Restart(2)
		c.WaitReady()
		c.knows(0, 2)
		c.writes(2, "new")

		c.Crash(2)
		c.in.Members[2].FS = backup
		c.Partition([]int{0, 1}, []int{2})
		for range 5 {
			c.Restart(2)
			c.Stop(2)
		}
		c.Heal()
		c.refuses(2, replkv.ErrStaleIdentity, "restored from a backup")
		c.writes(0, "after")
		c.Remove(0, 2)
	})
}

// TestSecondProcess checks that a second process cannot open the same directory.
func TestSecondProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1, manual)
		_, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data", ID: "m0", Addr: "other:1", InsecurePeers: true}, hook.Edges{FS: c.in.Members[0].FS}))
		if !errors.Is(err, replkv.ErrDirLocked) {
			t.Fatal(err)
		}
		c.writes(0, "k")
	})
}

// TestOtherCluster covers a member that tries to bootstrap a second cluster with members of a running
// one, and a joining member with the wrong token. Both must stop with an explanation, and must not
// affect the running cluster.
func TestOtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { otherCluster(t, manual, "ClusterToken") })
	synctest.Test(t, func(t *testing.T) { otherCluster(t, byMajority, "join the existing cluster") })
}

// otherCluster expects the advice in the error of the member that tries to bootstrap.
func otherCluster(t *testing.T, mode Option, advice string) {
	c := NewCluster(t, 3, mode, WithConfig(func(i int, cfg *replkv.Config) {
		cfg.ClusterToken = "right"
		if i >= 3 {
			cfg.ClusterToken = "wrong"
		}
	}))
	c.writes(0, "k")
	// This is what happens if someone lists the running members in InitialCluster instead of Join.
	i := c.in.Add()
	c.in.Members[i].Out = true
	c.in.Bootstrapped = 4
	c.refuses(i, replkv.ErrWrongCluster, advice)
	c.in.Bootstrapped = 3

	j := c.in.Add()
	c.in.Members[j].Out = true
	c.refuses(j, replkv.ErrWrongCluster, "ClusterToken")
	c.writes(1, "after")
	if m := c.tableBy(0); len(m.Members) != 3 {
		t.Fatalf("%+v", m)
	}
}

// TestInitialMembersMeetRunningCluster checks that initial members with empty disks do not
// bootstrap their cluster again while another cluster is running on one of the machines in
// InitialCluster. This happens when a cluster has been recovered on one machine and the other
// members return with their old configuration.
func TestInitialMembersMeetRunningCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1, byMajority)
		c.writes(0, "k")
		i, j := c.in.Add(), c.in.Add()
		c.in.Members[i].Out, c.in.Members[j].Out = true, true
		c.in.Bootstrapped = 3
		c.Partition([]int{0}, []int{i}, []int{j})
		c.Restart(i)
		c.Restart(j)
		c.Heal()
		c.refuses(i, replkv.ErrWrongCluster, "join the existing cluster")
		c.refuses(j, replkv.ErrWrongCluster, "join the existing cluster")
	})
}

// By default, the members of TestInitialMembersMeetRunningCluster join the running cluster.
func TestInitialMembersJoinRunningCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1, manual)
		c.writes(0, "k")
		i := c.in.Add()
		j := c.in.Add()
		c.in.Bootstrapped = 3
		c.Partition([]int{0}, []int{i, j})
		c.Restart(i)
		c.Restart(j)
		ctx, cancel := context.WithTimeout(t.Context(), 20*electionTimeout)
		defer cancel()
		if c.DB(i).Ready(ctx) == nil {
			t.Fatal("two empty members have bootstrapped a second cluster")
		}
		c.Heal()
		c.WaitReady()
		c.finds(i, "k")
		c.finds(j, "k")
	})
}

// TestRemovedDirectory checks that the directory of a removed member is refused for good, even if
// the member was down when it was removed, and even if its ID is in use again.
func TestRemovedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		c.writes(0, "k")
		c.knows(0, 2)
		c.Crash(2)
		old := c.in.Members[2].FS
		c.Remove(0, 2)
		c.refuses(2, replkv.ErrRemoved, "empty directory")

		c.in.Bootstrapped = 2
		c.in.Members[2].FS, c.in.Members[2].Out = disk.NewMem(), false
		c.Restart(2)
		c.wait("the replacement to be a voter", func() bool { return c.voter(0, 2) })
		c.Stop(2)
		fresh := c.in.Members[2].FS
		c.in.Members[2].FS = old
		if err := c.in.Open(2); !errors.Is(err, replkv.ErrRemoved) {
			t.Fatal(err)
		}
		c.in.Members[2].FS = fresh
	})
}
