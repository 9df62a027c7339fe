package cluster_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// These tests check that legitimate members are not refused and that others are not admitted. The
// sequences of events were found in a review. The tests run in virtual time.

// allKnow waits until every member knows about the latest start of every other member.
func (c *Cluster) allKnow() {
	c.t.Helper()
	for i := range c.in.Members {
		for j := range c.in.Members {
			if i != j {
				c.knows(i, j)
			}
		}
	}
}

// goesOn fails the test if member i stops within 30 election timeouts.
func (c *Cluster) goesOn(i int) {
	c.t.Helper()
	select {
	case <-c.DB(i).Done():
		c.t.Fatalf("member %d stopped: %v", i, c.DB(i).Err())
	case <-time.After(30 * electionTimeout):
	}
}

// replace gives member i, which has been removed, an empty directory and restarts it, so that it
// joins again.
func (c *Cluster) replace(i int) {
	c.t.Helper()
	c.DB(i).Close()
	c.in.Members[i].FS, c.in.Members[i].Out, c.in.Members[i].Down = disk.NewMem(), false, true
	bootstrapped := c.in.Bootstrapped
	c.in.Bootstrapped = 0
	c.Restart(i)
	c.in.Bootstrapped = bootstrapped
}

// TestDataLossRemembered checks that a member that has lost acknowledged data does not vote, even
// after further restarts. If it did, the cluster could lose a write that was stored only on this
// member and on one that has crashed.
func TestDataLossRemembered(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		opt, disks := withFaults()
		c := NewCluster(t, 3, manual, opt)
		leader := c.Leader()
		liar, behind := (leader+1)%3, (leader+2)%3
		c.writes(leader, "all know")
		if err := c.CheckEqual(); err != nil {
			t.Fatal(err)
		}
		c.Stop(behind)
		time.Sleep(3 * time.Second) // until the floor file covers those writes
		disks(liar).SetFault(forgets)
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if err := c.DB(leader).TransferLeadership(ctx, c.in.Members[liar].ID); err != nil { // begins a new term, which the floor file records
			t.Fatal(err)
		}
		c.writes(liar, "two know") // not covered by the floor file
		c.Crash(leader)
		crashHard(c, liar)
		c.Restart(behind)
		c.Restart(liar)
		for range 3 {
			time.Sleep(10 * electionTimeout)
			if s := c.DB(liar).Status(); s.MayVote || c.DB(behind).Status().LeaderID != "" {
				t.Fatalf("the member may vote: %+v", s)
			}
			c.Stop(liar)
			c.Restart(liar)
		}
		c.Restart(leader)
		c.WaitReady()
		if _, err := c.DB(behind).Get(ctx, "two know"); err != nil {
			t.Fatal(err)
		}
		c.wait("the member to be allowed to vote", func() bool { return c.DB(liar).Status().MayVote })
	})
}

// TestBelowFloorTwice checks that a member that has lost data still remembers this after further
// restarts. It notices the loss because the floor file contains a newer term than the log, or is
// missing.
func TestBelowFloorTwice(t *testing.T) {
	for name, harm := range map[string]func(t *testing.T, fs disk.FS){
		"term": func(t *testing.T, fs disk.FS) { editFloor(t, fs, func(s *raftlog.FloorState) { s.Term += 3 }) },
		"gone": func(t *testing.T, fs disk.FS) {
			if err := fs.Remove("data/floor"); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := NewCluster(t, 3, manual)
				c.writes(0, "k")
				c.Stop(2)
				harm(t, c.in.Members[2].FS)
				c.Partition([]int{0, 1}, []int{2})
				for start := range 3 {
					c.Restart(2)
					time.Sleep(4 * electionTimeout)
					if c.DB(2).Status().MayVote {
						t.Fatalf("the member may vote at start %d", start+1)
					}
					c.Stop(2)
				}
				c.Restart(2)
				c.Heal()
				c.wait("the member to be allowed to vote", func() bool { return c.DB(2).Status().MayVote })
			})
		})
	}
}

func editFloor(t *testing.T, fs disk.FS, change func(*raftlog.FloorState)) {
	t.Helper()
	f, _, err := raftlog.OpenFloor(fs, "data/floor")
	if err != nil {
		t.Fatal(err)
	}
	s := f.State()
	change(&s)
	if err := errors.Join(f.Write(s), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestLaggardAcceptsNewDirectory covers a member that was down while another member was removed and
// joined again with a new directory. The first member must accept the new directory, even if it now
// belongs to the leader.
func TestLaggardAcceptsNewDirectory(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 4, manual)
		c.writes(0, "k")
		c.allKnow()
		leader := c.Leader()
		lag, again := (leader+1)%4, (leader+2)%4
		c.Stop(lag)
		c.Remove(leader, again)
		c.replace(again)
		c.wait("the member to be a voter again", func() bool { return c.voter(leader, again) })
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if err := c.DB(leader).TransferLeadership(ctx, c.in.Members[again].ID); err != nil {
			t.Fatal(err)
		}
		c.Restart(lag)
		c.goesOn(again)
		c.WaitReady()
	})
}

// TestLaggardContact checks that a joining member finds another way into the cluster if the first
// member it contacts is cut off from the leader.
func TestLaggardContact(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 4, manual)
		c.writes(0, "k")
		c.allKnow()
		leader := c.Leader()
		lag, again := (leader+1)%4, (leader+2)%4
		c.Cut(leader, lag)
		c.Remove(leader, again)
		c.replace(again)
		c.wait("the member to be a voter again", func() bool { return c.voter(leader, again) })
		c.goesOn(again)
	})
}

// TestContactRemoved checks that a new member can join even if the first member it contacts has
// just been removed.
func TestContactRemoved(t *testing.T) {
	sweep.Heavy(t)
	for range 4 {
		synctest.Test(t, func(t *testing.T) {
			contact := ""
			c := NewCluster(t, 3, manual, WithConfig(func(i int, cfg *replkv.Config) {
				if i == 3 {
					cfg.Join = []string{contact, "m0:1", "m1:1", "m2:1"}
				}
			}))
			leader := c.Leader()
			gone := (leader + 1) % 3
			contact = c.in.Members[gone].Addr
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if _, err := c.DB(leader).Remove(ctx, c.in.Members[gone].ID); err != nil {
				t.Fatal(err)
			}
			c.in.Members[gone].Out = true // it has not yet learned that it was removed
			j := c.Join()
			c.wait("the joiner to be a voter", func() bool { return c.voter(leader, j) })
		})
	}
}

// TestUnreachableJoiner checks that a joining member that cannot be reached does not start a
// cluster of its own, and that it joins once its address has been corrected.
func TestUnreachableJoiner(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		wrong := true
		c := NewCluster(t, 3, manual, WithConfig(func(i int, cfg *replkv.Config) {
			if i == 3 && wrong {
				cfg.Addr = "nowhere:1"
			}
		}))
		j := c.Join()
		time.Sleep(20 * electionTimeout)
		if s := c.DB(j).Status(); s.MayVote || s.Err != nil {
			t.Fatalf("%+v", s)
		}
		c.Stop(j)
		wrong = false
		c.Restart(j)
		c.wait("the joiner to be a voter", func() bool { return c.voter(0, j) })
	})
}

// TestBootstrapCountsMembersOnce checks that a member that can be reached at two addresses is
// counted only once.
func TestBootstrapCountsMembersOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c *Cluster
		c = assemble(t, 5, byMajority, WithConfig(func(i int, cfg *replkv.Config) {
			for j := range cfg.InitialCluster {
				if cfg.InitialCluster[j].ID == "m1" {
					cfg.InitialCluster[j].Addr = "m1.local:1"
				}
			}
			if i == 1 && cfg.Addr == "m1:1" {
				cfg.InitialCluster = nil
			}
			dial := c.in.Net.Dialer(c.in.Members[i].Host())
			cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				if addr == "m1.local:1" {
					addr = c.in.Members[1].Addr
				}
				return dial(ctx, addr)
			}
		}))
		c.in.Members[1].Addr = "m1.local:1"
		c.Restart(1)
		c.Stop(1)
		c.Move(1, "m1:1")
		c.Restart(0)
		c.Restart(1)
		time.Sleep(20 * electionTimeout)
		for i := range 2 {
			if c.DB(i).Status().MayVote {
				t.Errorf("member %d may vote with two of five up", i)
			}
		}
		for i := 2; i < 5; i++ {
			c.Restart(i)
		}
		c.WaitReady()
	})
}

// TestNonvoterBesideOneVoter checks that a non-voter that has lost data can still be opened,
// because the voter has the data.
func TestNonvoterBesideOneVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1, manual)
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		i := c.in.Add()
		if _, err := c.DB(0).AddNonvoter(ctx, c.in.Members[i].ID, c.in.Members[i].Addr); err != nil {
			t.Fatal(err)
		}
		c.Restart(i)
		c.WaitReady()
		c.knows(0, i)
		c.Stop(i)
		editFloor(t, c.in.Members[i].FS, func(s *raftlog.FloorState) { s.Index += 5 })
		c.Restart(i)
		c.WaitReady()
	})
}

// TestOnlyVoterBelowFloor checks that the only voter refuses to open after it has lost data, even
// on the second attempt, and that the error explains what to do.
func TestOnlyVoterBelowFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1, manual)
		c.writes(0, "k")
		c.Stop(0)
		editFloor(t, c.in.Members[0].FS, func(s *raftlog.FloorState) { s.Index += 5 })
		for range 2 {
			if err := c.in.Open(0); !errors.Is(err, replkv.ErrCorrupt) {
				t.Fatal(err)
			}
		}
		if err := c.in.Members[0].FS.Remove("data/floor"); err != nil {
			t.Fatal(err)
		}
		c.Restart(0)
		c.WaitReady()
	})
}

// TestRemovedBeforeFirstStart checks that an initial member that was removed before it first
// started learns that it was removed.
func TestRemovedBeforeFirstStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := assemble(t, 3, byMajority)
		c.Restart(0)
		c.Restart(1)
		c.WaitReady()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if _, err := c.DB(0).Remove(ctx, "m2"); err != nil {
			t.Fatal(err)
		}
		c.in.Members[2].Out = true
		c.refuses(2, replkv.ErrRemoved, "empty directory")
	})
}

// TestAddVoterGivesUp checks that a member that has not caught up in time remains in the cluster,
// and that the outcome of AddVoter is OutcomeUnknown.
func TestAddVoterGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := true
		c := NewCluster(t, 3, manual, WithConfig(func(i int, cfg *replkv.Config) {
			if i == 3 && lost {
				cfg.Join = []string{"nobody:1"}
			}
		}))
		i := c.in.Add()
		c.Restart(i)
		ctx, cancel := context.WithTimeout(t.Context(), 4*electionTimeout)
		defer cancel()
		_, err := c.DB(1).AddVoter(ctx, "m3", "m3:1")
		if !errors.Is(err, replkv.ErrUnsafeChange) || replkv.OutcomeOf(err) != replkv.OutcomeUnknown || !strings.Contains(err.Error(), "cannot become a voter yet") {
			t.Errorf("%v, outcome %v", err, replkv.OutcomeOf(err))
		}
		if m, in := c.tableBy(0).Find("m3"); !in || !m.Nonvoter {
			t.Errorf("%+v, %v", m, in)
		}
		c.Stop(i)
		lost = false
		c.Restart(i)
		c.wait("the member to be a voter", func() bool { return c.voter(0, i) })
	})
}

// TestSwapAddresses swaps the addresses of two members. The other members must find both, even
// though they know only the old addresses.
func TestSwapAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		c.writes(0, "k")
		for i := range 3 {
			c.Stop(i)
		}
		c.Move(1, "m2:1")
		c.Move(2, "m1:1")
		for range 3 {
			for i := range 3 {
				c.Restart(i)
			}
			c.WaitReady()
			c.writes(0, "k2")
			for i := range 3 {
				c.Crash(i)
			}
		}
	})
}
