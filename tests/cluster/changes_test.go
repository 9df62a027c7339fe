package cluster_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/replkvtest"
)

// TestCanceledAddVoterOutcome cancels an AddVoter after the member has been added. The outcome must
// not be OutcomeNotDone, because the member will become a voter once it has caught up.
func TestCanceledAddVoterOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		lead := c.Leader()
		for _, by := range []int{lead, (lead + 1) % 3} {
			id, gone := c.stray(t)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() {
				_, err := c.DB(by).AddVoter(ctx, id, id+":1")
				done <- err
			}()
			c.wait("the new member to be in the table", func() bool { _, in := c.tableBy(lead).Find(id); return in })
			cancel()
			if err := <-done; err == nil || replkv.OutcomeOf(err) != replkv.OutcomeUnknown {
				t.Errorf("through member %d: %v, outcome %v", by, err, replkv.OutcomeOf(err))
			}
			if _, err := c.DB(lead).Remove(t.Context(), id); err != nil {
				t.Error(err)
			}
			gone()
		}
	})
}

// stray starts a process that cannot reach any other member. It responds to the Hello request,
// which is all AddVoter needs at first.
func (c *Cluster) stray(t *testing.T) (id string, stop func()) {
	i := c.in.Add()
	m := c.in.Members[i]
	m.Out, m.Down = true, true // so that the cluster's own checks ignore it
	l, err := c.in.Net.Listen(m.ID + ":1")
	if err != nil {
		t.Fatal(err)
	}
	v, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data", ID: m.ID, Addr: m.ID + ":1", Listener: l, Dial: c.in.Net.Dialer(m.ID), InsecurePeers: true,
		Join: []string{"nowhere:1"}, ElectionTimeout: electionTimeout}, hook.Edges{FS: m.FS}))
	if err != nil {
		t.Fatal(err)
	}
	return m.ID, func() { v.Close() }
}

// TestCanceledTransferOutcome cancels a TransferLeadership when the other member has already been
// asked to start an election, or is about to be. The outcome must not be OutcomeNotDone, because
// the other member will become the leader.
func TestCanceledTransferOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		lead := c.Leader()
		to := (lead + 1) % 3
		delay := func(d time.Duration) {
			for i := range 3 {
				for j := range 3 {
					c.Delay(i, j, d)
				}
			}
		}
		delay(40 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 130*time.Millisecond)
		defer cancel()
		err := c.DB(lead).TransferLeadership(ctx, c.in.Members[to].ID)
		if err == nil || replkv.OutcomeOf(err) != replkv.OutcomeUnknown {
			t.Errorf("%v, outcome %v", err, replkv.OutcomeOf(err))
		}
		c.wait("the other member to become the leader: otherwise the test proves nothing", func() bool { now, ok := c.in.LeaderNow(); return ok && now == to })
		delay(0)
	})
}

// TestAddNonvoterAlreadyVoter checks that AddNonvoter returns an error if the member is already a
// voter or is about to become one.
func TestAddNonvoterAlreadyVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		lead := c.Leader()
		refused := func(id, addr string) {
			t.Helper()
			for _, by := range []int{lead, (lead + 1) % 3} {
				_, err := c.DB(by).AddNonvoter(t.Context(), id, addr)
				if !errors.Is(err, replkv.ErrConflict) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
					t.Errorf("%s, through member %d: %v, outcome %v", id, by, err, replkv.OutcomeOf(err))
				}
			}
		}
		refused(c.in.Members[(lead+2)%3].ID, c.in.Members[(lead+2)%3].Addr)

		for range 2 { // adding the same non-voter a second time also succeeds
			if _, err := c.DB(lead).AddNonvoter(t.Context(), "m9", "m9:1"); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), electionTimeout)
		defer cancel()
		if _, err := c.DB(lead).AddVoter(ctx, "m9", "m9:1"); !errors.Is(err, replkv.ErrUnsafeChange) { // AddVoter waits in vain, because the member does not exist
			t.Fatal(err)
		}
		refused("m9", "m9:1")
		if _, err := c.DB(lead).Remove(t.Context(), "m9"); err != nil {
			t.Error(err)
		}
	})
}

// TestAddMemberWithoutAddr checks that a store without Addr refuses new members, because they could
// not reach it.
func TestAddMemberWithoutAddr(t *testing.T) {
	db := replkvtest.Open(t)
	for name, add := range map[string]func(context.Context, string, string, ...replkv.MemberOption) (replkv.Membership, error){
		"AddNonvoter": db.AddNonvoter, "AddVoter": db.AddVoter,
	} {
		if m, err := add(t.Context(), "n2", "127.0.0.1:1"); !errors.Is(err, replkv.ErrInvalidConfig) {
			t.Errorf("%s: %+v, %v", name, m, err)
		}
	}
	if m, err := db.Members(t.Context()); err != nil || len(m.Members) != 1 {
		t.Errorf("%+v, %v", m, err)
	}
}

// TestRefusingMemberReachable checks that a member that refuses a request is not considered
// unreachable.
func TestRefusingMemberReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, manual)
		lead := c.Leader()
		other := (lead + 1) % 3
		if _, err := c.DB(other).Remove(t.Context(), "nobody"); !errors.Is(err, replkv.ErrMemberNotFound) {
			t.Fatal(err)
		}
		for _, m := range c.DB(other).Status().Members {
			if m.ID == c.in.Members[lead].ID && (m.LastError != nil || m.LastContact.IsZero()) {
				t.Errorf("LastError %v, last contact %v", m.LastError, m.LastContact)
			}
		}
	})
}

// TestLeaderNoticedLate sends a request to a new leader while a slow logger keeps the member from
// handling the election. The member must not cancel that request afterwards. Its outcome would be
// unknown, and Remove would conclude that it has removed the member.
func TestLeaderNoticedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = electionTimeout / 20
		var slow atomic.Bool
		logging := make(chan struct{})
		c := NewCluster(t, 3, manual, WithConfig(func(i int, cfg *replkv.Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
				if i == 0 && a.Value.String() == "new leader" && slow.Swap(false) {
					close(logging)
					time.Sleep(latency / 2)
				}
				return a
			}}))
		}))
		transfer := func(to int) {
			if err := c.DB(to).TransferLeadership(t.Context(), c.in.Members[to].ID); err != nil {
				t.Error(err)
			}
		}
		transfer(1)
		c.wait("member 0 to know the leader", func() bool { return c.DB(0).Status().LeaderID == c.in.Members[1].ID })
		synctest.Wait()
		c.Delay(0, 2, latency)
		slow.Store(true)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { transfer(2) })
		<-logging
		if _, err := c.DB(0).Remove(t.Context(), "unknown"); !errors.Is(err, replkv.ErrMemberNotFound) {
			t.Errorf("Remove of an unknown member: %v", err)
		}
	})
}
