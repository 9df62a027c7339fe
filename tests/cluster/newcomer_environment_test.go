package cluster_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// joinWithoutData adds m3, which production cannot dial until the test calls connect. If join is
// not empty, m3 has an Addr, and a name of its own that resolves to these addresses.
func joinWithoutData(c *Cluster, s *nameServer, join ...string) (connect func()) {
	var connected atomic.Bool
	c.config = func(i int, cfg *replkv.Config) {
		cfg.ReplaceAfter = time.Hour
		if i == 3 && len(join) > 0 {
			cfg.Addr, cfg.Join = "m3:1", []string{"other:1"}
		}
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if i < 3 && addr == "m3:1" && !connected.Load() {
				return nil, errors.New("no route to host")
			}
			return dial(ctx, addr)
		}
	}
	for i := range 3 {
		c.Stop(i)
		c.Restart(i)
		c.writes(i, "restarted")
	}
	c.Lead(0)
	s.set(production, "other:1", join...)
	s.set(production, cluster.Name, "m0:1", "m1:1", "m2:1", "m3:1")
	c.Restart(c.in.Add())
	c.wait("m3 to join", func() bool { return c.seats(0) == "m0 m1 m2 (m3)" })
	c.writes(0, "joined")
	time.Sleep(time.Second) // for the answer to reach m3
	return func() { connected.Store(true) }
}

func TestNewcomerWithoutDataRefusesACopy(t *testing.T) {
	sweep.Heavy(t)
	for name, x := range map[string]struct {
		join                           []string
		restarts, cutOff, noNameServer bool
	}{
		"running":                           {},
		"restarted":                         {restarts: true},
		"restarted and cut off":             {restarts: true, cutOff: true},
		"without the name server":           {noNameServer: true},
		"through one member, and cut off":   {join: []string{"m1:1"}, cutOff: true},
		"through one member, and restarted": {join: []string{"m1:1"}, restarts: true},
		"one member, restarted, cut off":    {join: []string{"m1:1"}, restarts: true, cutOff: true},
		"restarted without the name server": {restarts: true, noNameServer: true},
		"one member, and all at once":       {join: []string{"m1:1"}, restarts: true, cutOff: true, noNameServer: true},
		"with an Addr, restarted, cut off":  {join: []string{"m1:1", "m3:1"}, restarts: true, cutOff: true},
	} {
		t.Run(name, func(t *testing.T) {
			inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
				c.in.MayDiffer = true
				connect := joinWithoutData(c, s, x.join...)
				s.set(staging, cluster.Name, "m4:1", "m5:1", "m6:1")
				for i := range 3 {
					m := c.in.At(c.in.Add())
					m.ID, m.FS = c.in.At(i).ID, disk.Crash(c.in.At(i).FS, 0)
					s.namespaces[4+i], m.Out = staging, true
				}
				c.Partition([]int{0, 1, 2, 3}, []int{4, 5, 6})
				for i := range 3 {
					c.Restart(4 + i)
				}
				c.writes(4, "copy")
				s.change(func() { s.down = x.noNameServer })
				if x.restarts {
					c.Crash(3)
				}
				c.Heal()
				if x.cutOff {
					c.Partition([]int{0, 1, 2}, []int{3, 4, 5, 6})
				}
				if x.restarts {
					c.Restart(3)
				}
				time.Sleep(2 * silence)
				if rev := c.DB(3).Status().Revision; rev > 1 {
					t.Fatalf("the newcomer has revision %d from the copy, want no data", rev)
				}
				c.kill(4, 5, 6)
				if x.restarts && len(x.join) == 0 {
					s.change(func() { s.down = false }) // it has no Addr, and needs the name to find one
				}
				c.Heal()
				connect()
				c.writes(0, "original")
				c.wait("m3 to catch up", func() bool { return c.DB(3).Status().Revision > 1 })
				c.finds(3, "original")
			})
		})
	}
}

// The copy has added a member, of which the newcomer has never heard, and that member leads.
func TestNewcomerWithoutDataRefusesANewLeaderOfACopy(t *testing.T) {
	sweep.Heavy(t)
	for name, noNameServer := range map[string]bool{"with the name server": false, "without it": true} {
		t.Run(name, func(t *testing.T) {
			inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
				c.in.MayDiffer = true
				connect := joinWithoutData(c, s, "m1:1")
				c.Crash(3)
				s.set(staging, cluster.Name, "m4:1", "m5:1", "m6:1")
				for i := range 3 {
					m := c.in.At(c.in.Add())
					s.namespaces[4+i], m.Out = staging, true
					if i < 2 {
						m.ID, m.FS = c.in.At(i).ID, disk.Crash(c.in.At(i).FS, 0)
					}
				}
				c.Partition([]int{0, 1, 2, 3}, []int{4, 5, 6})
				for i := range 3 {
					c.Restart(4 + i)
				}
				c.writes(4, "copy")
				c.wait("m2 to leave the copy", func() bool {
					_, err := c.DB(4).Remove(t.Context(), "m2")
					return err == nil
				})
				c.wait("m6 to lead", func() bool { return c.DB(4).TransferLeadership(t.Context(), "m6") == nil })
				s.change(func() { s.down = noNameServer })
				c.Heal()
				c.Partition([]int{0, 1, 2}, []int{3, 4, 5, 6})
				c.Restart(3)
				time.Sleep(2 * silence)
				if st := c.DB(3).Status(); st.Revision > 1 || !strings.Contains(st.Health.Reason, "a peer that it cannot recognize") {
					t.Fatalf("the newcomer has revision %d and reports %q, want no data, and the refusal", st.Revision, st.Health.Reason)
				}
				c.kill(4, 5, 6)
				c.wait("m3 to forget the copy", func() bool { return !strings.Contains(c.DB(3).Status().Health.Reason, "cannot recognize") })
				c.Heal()
				connect()
				c.writes(0, "original")
				c.wait("m3 to catch up", func() bool { return c.DB(3).Status().Revision > 1 })
				c.finds(3, "original")
			})
		})
	}
}

func TestNewcomerWithoutDataAcceptsItsCluster(t *testing.T) {
	sweep.Heavy(t)
	for name, change := range map[string]func(*Cluster, *nameServer){
		"it restarts without the name server": func(c *Cluster, s *nameServer) {
			s.change(func() { s.down = true })
			c.Crash(3)
			c.Restart(3)
		},
		"it restarts, and its contact is gone": func(c *Cluster, _ *nameServer) {
			c.kill(1)
			c.Crash(3)
			c.Restart(3)
		},
		"it lists itself beside a contact that is gone": func(c *Cluster, s *nameServer) {
			usual := c.config
			c.config = func(i int, cfg *replkv.Config) {
				usual(i, cfg)
				if i == 3 {
					cfg.Join = []string{"contact:1", "self:1"}
				}
			}
			s.set(production, "contact:1", "m1:1")
			s.set(production, "self:1", "m3:1")
			s.set(production, cluster.Name, "m0:1", "m1:1", "m2:1")
			c.kill(1)
			c.Crash(3)
			c.Restart(3)
		},
		"the leader moves, and its contact is gone": func(c *Cluster, s *nameServer) {
			c.Stop(0)
			s.set(production, cluster.Name, "n0:1", "m1:1", "m2:1", "m3:1")
			c.in.At(0).Addr = "n0:1"
			c.Restart(0)
			c.writes(0, "moved")
			c.wait("m0 to lead", func() bool { return c.DB(0).TransferLeadership(context.Background(), "m0") == nil })
			c.kill(1)
		},
	} {
		for _, join := range [][]string{{"m1:1"}, {"m1:1", "m3:1"}} {
			t.Run(name, func(t *testing.T) {
				inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
					connect := joinWithoutData(c, s, join...)
					change(c, s)
					connect()
					c.wait("m3 to catch up", func() bool { return c.DB(3).Status().Revision > 1 })
					c.finds(3, "joined")
				})
			})
		}
	}
}

func TestNewcomerKeepsAddressesUntilItHasData(t *testing.T) {
	inProduction(t, func(t *testing.T, c *Cluster, s *nameServer) {
		connect := joinWithoutData(c, s, "m1:1")
		file := c.in.At(3).FS.PathJoin("data", "founders")
		exists := func() bool {
			_, err := c.in.At(3).FS.Stat(file)
			return err == nil
		}
		for range 2 {
			c.Crash(3)
			c.Restart(3)
			time.Sleep(silence)
		}
		if !exists() {
			t.Fatal("the addresses are gone before the data has arrived")
		}
		connect()
		c.wait("m3 to delete the addresses", func() bool { return !exists() })

		// A power failure must not leave the member with neither.
		c.Crash(3)
		c.Partition([]int{0, 1, 2}, []int{3})
		c.Restart(3)
		if c.DB(3).Status().MembershipIndex == 0 {
			t.Error("the member has deleted the addresses before its state had the members")
		}

		// An earlier release leaves the file behind.
		c.Stop(3)
		noErrors(t, disk.WriteFile(c.in.At(3).FS, file, []byte("outdated")))
		c.Heal()
		c.Restart(3)
		c.wait("m3 to delete the outdated addresses", func() bool { return !exists() })
	})
}

// m2 is cut off before its first data, and m3 replaces m1 meanwhile. Then m3 needs m2's vote.
func TestInitialMemberWithoutDataVotesWithoutTheNameServer(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c, s := assembleProduction(t)
		c.config = func(_ int, cfg *replkv.Config) { cfg.ReplaceAfter = time.Hour }
		for i := range 3 {
			c.Delay(i, (i+1)%3, 5*time.Millisecond)
			c.Delay((i+1)%3, i, 5*time.Millisecond)
			c.Restart(i)
		}
		for began := time.Now(); ; time.Sleep(time.Millisecond) {
			if _, err := c.in.At(2).FS.Stat("data/founders"); err == nil {
				break
			} else if time.Since(began) > time.Minute {
				t.Fatalf("m2 has not bootstrapped the cluster: %v", err)
			}
		}
		c.in.Add()
		c.Partition([]int{0, 1, 3}, []int{2})
		time.Sleep(20 * electionTimeout)
		s.set(production, cluster.Name, "m0:1", "m1:1", "m2:1", "m3:1")
		c.Restart(3)
		c.wait("m3 to vote", func() bool {
			_, err := c.DB(0).Promote(t.Context(), "m3")
			return err == nil
		})
		_, err := c.DB(0).Remove(t.Context(), "m1")
		noErrors(t, err)
		time.Sleep(10 * electionTimeout)
		if index := c.DB(2).Status().MembershipIndex; index != 0 {
			t.Fatalf("m2 has the members of index %d, so the partition is too late for this test", index)
		}
		c.kill(0, 1)
		s.change(func() { s.down = true })
		c.Heal()
		c.wait("m2 to follow m3", func() bool { return c.DB(2).Status().MembershipIndex > 0 })
	})
}
