package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// load keeps writing through all running members until it is stopped, and records which writes were
// acknowledged.
type load struct {
	c    *Cluster
	n    atomic.Int64 // number of keys acknowledged
	stop context.CancelFunc
	wg   sync.WaitGroup
	mine [8]int // number of keys acknowledged for each writer; a writer's keys are numbered from 0
}

// startLoad also delays the network, so that some writes are in progress at any moment of virtual time.
func startLoad(c *Cluster) *load {
	for i := range c.Len() {
		for _, j := range c.others(i) {
			c.Delay(i, j, 3*time.Millisecond)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{c: c, stop: cancel}
	for w := range l.mine {
		l.wg.Go(func() { l.write(ctx, w) })
	}
	c.t.Cleanup(func() { cancel(); l.wg.Wait() })
	return l
}

func (l *load) write(ctx context.Context, w int) {
	rng := rand.New(rand.NewPCG(1, uint64(w)))
	for ctx.Err() == nil {
		pauseFor(ctx, time.Duration(rng.IntN(4000))*time.Microsecond) // lets virtual time pass
		db := l.c.DB(rng.IntN(l.c.Len()))
		if db == nil { // it is being opened for the first time
			continue
		}
		wctx, cancel := context.WithTimeout(ctx, time.Second)
		_, err := db.Set(wctx, fmt.Sprintf("w%d/%06d", w, l.mine[w]), []byte("v"))
		cancel()
		if err != nil {
			pauseFor(ctx, 5*time.Millisecond)
			continue
		}
		l.mine[w]++
		l.n.Add(1)
	}
}

// passes waits until the given number of further writes has been acknowledged.
func (l *load) passes(more int64) {
	l.c.t.Helper()
	want := l.n.Load() + more
	l.c.wait("more writes", func() bool { return l.n.Load() >= want })
}

// finish stops the load, and checks that every member has every acknowledged key.
func (l *load) finish() {
	l.c.t.Helper()
	l.stop()
	l.wg.Wait()
	l.c.WaitReady()
	for i, m := range l.c.in.Members {
		if m.Out || m.Down {
			continue
		}
		have := map[string]bool{}
		for item, err := range m.DB().Scan(context.Background(), replkv.All()) {
			if err != nil {
				l.c.t.Fatal(err)
			}
			have[item.Key] = true
		}
		for w, n := range l.mine {
			for k := range n {
				if key := fmt.Sprintf("w%d/%06d", w, k); !have[key] {
					l.c.t.Fatalf("member %d lacks %s, which was acknowledged", i, key)
				}
			}
		}
	}
	l.c.t.Logf("%d acknowledged writes", l.n.Load())
}

func (c *Cluster) voter(by, i int) bool {
	m, ok := c.tableBy(by).Find(c.in.Members[i].ID)
	return ok && !m.Nonvoter
}

func (c *Cluster) tableBy(by int) replkv.Membership {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	m, err := c.DB(by).Members(ctx)
	if err != nil {
		c.t.Fatalf("Members: %v", err)
	}
	return m
}

// TestMembershipUnderLoad makes a series of membership changes while writes are in progress: a
// member joins and is promoted, an initial member is removed, leadership is transferred, and all
// members restart at the same time with new addresses. No acknowledged write may be lost.
func TestMembershipUnderLoad(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		told := true // whether the members are configured with each other's addresses
		c := NewCluster(t, 3, manual, WithConfig(func(i int, cfg *replkv.Config) {
			smallLogs(i, cfg)
			if !told {
				cfg.InitialCluster, cfg.Join = nil, nil
			}
		}))
		l := startLoad(c)
		l.passes(200)

		n := c.Join()
		c.wait("the joiner to be a voter", func() bool { return c.voter(0, n) })
		c.WaitReady()
		l.passes(200)

		// Remove an initial member that is the leader. It hands over leadership first.
		const old = 0
		c.Lead(old)
		c.Remove((old+1)%3, old)
		l.passes(200)
		if m := c.tableBy(n); len(m.Members) != 3 || m.Voters() != 3 {
			t.Fatalf("%+v", m)
		}

		c.Lead(n)
		l.passes(200)

		if !sweep.Race { // see racyMove
			l.moveAll(n)
		}
		// Restart without InitialCluster or Join. The members know each other from their own data.
		told = false
		for i, m := range c.in.Members {
			if !m.Out {
				c.Crash(i)
				c.Restart(i)
				c.WaitReady()
			}
		}
		l.passes(200)
		l.finish()
	})
}

// moveAll restarts all members at the same time with new addresses, and waits until the membership
// contains them.
func (l *load) moveAll(by int) {
	c := l.c
	for i, m := range c.in.Members {
		if !m.Out {
			c.Stop(i)
			c.Move(i, fmt.Sprintf("elsewhere%d:7", i))
		}
	}
	for i, m := range c.in.Members {
		if !m.Out {
			c.Restart(i)
		}
	}
	c.WaitReady()
	l.passes(200)
	c.wait("the table to have the new addresses", func() bool {
		for i, m := range c.in.Members {
			if row, _ := c.tableBy(by).Find(c.in.Members[i].ID); !m.Out && row.Addr != c.in.Members[i].Addr {
				return false
			}
		}
		return true
	})
}

// TestNonvotersDoNotCountForQuorum checks that a change that would leave the voters without a
// quorum is refused, even if there are enough non-voters to take the place of the missing voters.
func TestNonvotersDoNotCountForQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		i := c.in.Add()
		m := c.in.Members[i]
		if _, err := c.DB(0).AddNonvoter(ctx, m.ID, m.Addr); err != nil {
			t.Fatal(err)
		}
		c.Restart(i)
		c.WaitReady()
		leader := c.Leader()
		down, gone := (leader+1)%3, (leader+2)%3
		c.Crash(down)
		_, err := c.DB(leader).Remove(ctx, c.in.Members[gone].ID) // leaves {leader, down} and the non-voter
		if !errors.Is(err, replkv.ErrUnsafeChange) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
			t.Errorf("Remove: %v (outcome %v)", err, replkv.OutcomeOf(err))
		}
		if table := c.tableBy(leader); len(table.Members) != 4 || table.Voters() != 3 {
			t.Errorf("%+v", table)
		}
	})
}

// TestUnsafeChanges checks that a change that would cost the cluster its quorum, or make an
// unreachable member a voter, is refused with an explanation and has no effect.
func TestUnsafeChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		leader := c.Leader()
		a, b := (leader+1)%3, (leader+2)%3
		before := c.tableBy(leader)
		refused := func(want error, do func(ctx context.Context, db *replkv.DB) error) {
			t.Helper()
			for _, i := range []int{leader, b} { // on the leader itself, and forwarded by a follower
				if c.in.Members[i].Down {
					continue
				}
				sctx, cancel := context.WithTimeout(ctx, 2*time.Second)
				err := do(sctx, c.DB(i))
				cancel()
				if !errors.Is(err, want) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
					t.Errorf("member %d: %v (outcome %v), want %v", i, err, replkv.OutcomeOf(err), want)
				}
			}
		}
		c.Crash(a)
		refused(replkv.ErrUnsafeChange, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.Remove(ctx, c.in.Members[b].ID) // leaves {leader, a}, and a is down
			return err
		})
		refused(replkv.ErrUnsafeChange, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.Remove(ctx, c.in.Members[leader].ID)
			return err
		})
		refused(replkv.ErrUnsafeChange, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.AddVoter(ctx, "m9", "m9:1") // this member does not exist
			return err
		})
		refused(replkv.ErrMemberNotFound, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.Remove(ctx, "m9")
			return err
		})
		refused(replkv.ErrConflict, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.Remove(ctx, c.in.Members[a].ID, replkv.IfMembership(before.Index+1))
			return err
		})
		refused(replkv.ErrConflict, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.AddNonvoter(ctx, "m9", c.in.Members[a].Addr)
			return err
		})
		refused(replkv.ErrInvalidArgument, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.AddNonvoter(ctx, "M9", "m9:1")
			return err
		})
		refused(replkv.ErrInvalidArgument, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.AddNonvoter(ctx, "m9", "0.0.0.0:1")
			return err
		})
		refused(replkv.ErrUnsafeChange, func(ctx context.Context, db *replkv.DB) error {
			return db.TransferLeadership(ctx, c.in.Members[a].ID)
		})
		if after := c.tableBy(leader); after.Index != before.Index || len(after.Members) != 3 {
			t.Fatalf("%+v, was %+v", after, before)
		}

		// The crashed member can be removed, and a non-voter that is never started can be added.
		if _, err := c.DB(b).Remove(ctx, c.in.Members[a].ID, replkv.IfMembership(before.Index)); err != nil {
			t.Fatal(err)
		}
		c.in.Members[a].Out = true
		m, err := c.DB(b).AddNonvoter(ctx, "m9", "m9:1")
		if x, in := m.Find("m9"); err != nil || !in || !x.Nonvoter {
			t.Fatalf("%+v, %v", m, err)
		}
		refused(replkv.ErrUnsafeChange, func(ctx context.Context, db *replkv.DB) error {
			_, err := db.Promote(ctx, "m9")
			return err
		})
		if _, err := c.DB(b).Remove(ctx, "m9"); err != nil {
			t.Fatal(err)
		}
	})
}

// TestAddVoter adds a member that is already waiting to join, and a non-voter that is started
// later. The latter must remain a non-voter until it is promoted.
func TestAddVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		i := c.in.Add()
		if _, err := c.DB(0).AddNonvoter(ctx, c.in.Members[i].ID, c.in.Members[i].Addr); err != nil {
			t.Fatal(err)
		}
		c.Restart(i)
		if err := c.DB(i).Ready(ctx); err != nil {
			t.Fatal(err)
		}
		if _, err := c.DB(i).Set(ctx, "through a non-voter", nil); err != nil {
			t.Fatal(err)
		}
		if c.voter(1, i) {
			t.Fatal("a non-voter became a voter on its own")
		}
		if m, err := c.DB(i).Promote(ctx, c.in.Members[i].ID); err != nil || m.Voters() != 4 {
			t.Fatalf("%+v, %v", m, err)
		}
		if m, err := c.DB(1).AddVoter(ctx, c.in.Members[i].ID, c.in.Members[i].Addr); err != nil || m.Voters() != 4 { // it is already a voter
			t.Fatalf("%+v, %v", m, err)
		}
		c.Remove(1, i)
	})
}

// A member that was unreachable a moment ago is asked again before a change is refused because of it.
func TestChangesAskMemberThatIsComingBack(t *testing.T) {
	for name, change := range map[string]func(db *replkv.DB, back, other string) error{
		"transfer": func(db *replkv.DB, back, _ string) error { return db.TransferLeadership(context.Background(), back) },
		"remove": func(db *replkv.DB, _, other string) error {
			_, err := db.Remove(context.Background(), other)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := NewCluster(t, 3, manual)
				leader := c.Leader()
				back, other := (leader+1)%3, (leader+2)%3
				c.Stop(back)
				c.wait("the leader to notice", func() bool {
					return slices.ContainsFunc(c.DB(leader).Status().Members, func(m replkv.MemberStatus) bool { return m.LastError != nil })
				})
				done := make(chan error)
				go func() { done <- change(c.DB(leader), c.in.At(back).ID, c.in.At(other).ID) }()
				time.Sleep(electionTimeout / 10)
				c.Restart(back)
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				c.in.At(other).Out = name == "remove"
			})
		})
	}
}

// TestFormerLeaderJudgesNoChange has a damaged leader hand over while it checks whether a change is safe. Its
// successor must decide.
func TestFormerLeaderJudgesNoChange(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3, patient(10*time.Second))
		c.Lead(0)
		c.Stop(2)
		removed := make(chan error, 1)
		go func() { removed <- c.in.Remove(0, 0) }()
		c.damage(0, values)
		if err := c.DB(0).Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
			t.Fatalf("Scrub: %v, want ErrCorrupt", err)
		}
		c.wait("the handover", func() bool { return c.DB(1).Status().Role == "leader" })
		c.Cut(0, 2)
		c.Restart(2)
		if err := <-removed; err != nil {
			t.Error(err)
		}
	})
}
