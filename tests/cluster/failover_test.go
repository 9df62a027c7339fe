package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestFailoverIsQuick checks that after a leader has crashed, there is a new one within two
// election timeouts, except in rare cases of split votes. This must also hold if one of the
// remaining members lacks the last entry and therefore cannot be elected.
func TestFailoverIsQuick(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		slow := 0
		for round := range 12 {
			for i := range 3 {
				for j := range 3 {
					if i != j {
						c.Delay(i, j, 50*time.Microsecond) // a longer round trip would split votes twice in a row by chance
					}
				}
			}
			lead := c.Leader()
			short, whole := (lead+1)%3, (lead+2)%3
			if round%2 == 0 {
				c.Cut(lead, short)
			}
			if _, err := c.DB(lead).Set(context.Background(), "k", []byte("v")); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			c.Crash(lead)
			if _, err := c.DB(whole).Set(context.Background(), "k", []byte("w")); err != nil {
				t.Fatal(err)
			}
			took := time.Since(began)
			t.Logf("a write took %v", took)
			if took > 2*electionTimeout {
				slow++
			}
			if took > 4*electionTimeout {
				t.Errorf("round %d: the remaining members took %v to write, election timeout is %v", round, took, electionTimeout)
			}
			c.Heal()
			c.Restart(lead)
			c.WaitReady()
		}
		if slow > 2 { // votes are split if two members become candidates within the same round trip
			t.Errorf("the remaining members took more than two election timeouts in %d of 12 rounds", slow)
		}
	})
}

// TestSameLeaderAgain cuts off a follower. When it finds the same leader again, that is not a change
// of leader.
func TestSameLeaderAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		c.Quiesce()
		lead := c.Leader()
		i := (lead + 1) % 3
		db, before := c.DB(i), c.DB(i).Metrics().LeaderChanges
		c.Partition([]int{i}, []int{lead, (lead + 2) % 3})
		c.wait("the loss of the leader", func() bool { return db.Status().LeaderID == "" })
		c.Heal()
		c.wait("the leader", func() bool { return db.Status().LeaderID != "" })
		c.Quiesce()
		if st, n := db.Status(), db.Metrics().LeaderChanges-before; c.Leader() != lead || n != 0 || st.LastElection.Reason != "contact with the leader was restored" {
			t.Errorf("%d changes of leader, and %+v", n, st.LastElection)
		}
	})
}

// TestShutdownIsSmooth checks that while the leader is shutting down, writes through the other
// members neither fail nor become slow.
func TestShutdownIsSmooth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 200 * time.Millisecond
		c := NewCluster(t, 3)
		for i := range 3 {
			for j := range 3 {
				if i != j {
					c.Delay(i, j, time.Millisecond) // without a delay, nothing would happen during the shutdown
				}
			}
		}
		for range 5 {
			lead := c.Leader()
			var stop atomic.Bool
			var callers sync.WaitGroup
			for n := range 8 {
				db := c.DB((lead + 1 + n%2) % 3)
				callers.Go(func() {
					for !stop.Load() {
						began := time.Now()
						if _, err := db.Set(context.Background(), fmt.Sprint(n), []byte("v")); err != nil {
							t.Errorf("a write failed: %v", err)
						}
						if took := time.Since(began); took > limit {
							t.Errorf("a write took %v", took)
						}
					}
				})
			}
			c.Stop(lead)
			next := c.Leader()
			if e := c.DB(next).Status().LastElection; e.Reason != "leadership was transferred to this member" {
				t.Errorf("the new leader reports: %s", e.Reason)
			}
			stop.Store(true)
			callers.Wait()
			c.Restart(lead)
			c.WaitReady()
		}
	})
}

// TestDeafFollowerKeepsLeader checks that a member that does not hear from its leader has no effect
// on the others, even though it repeatedly asks for pre-votes.
func TestDeafFollowerKeepsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		lead := c.Leader()
		deaf, term := (lead+1)%3, c.DB(lead).Status().Term
		c.Cut(lead, deaf)
		c.wait("the deaf member to become a candidate", func() bool { return c.DB(deaf).Status().Role == "candidate" })
		ctx, cancel := context.WithTimeout(context.Background(), 10*electionTimeout)
		defer cancel()
		if err := c.DB(deaf).Ready(ctx); err == nil {
			t.Error("the deaf member is ready: the test proves nothing")
		}
		if s := c.DB(lead).Status(); s.Role != "leader" || s.Term != term {
			t.Errorf("%s in term %d, was leader in %d", s.Role, s.Term, term)
		}
	})
}

// TestShutdownWithQueuedTransfer shuts down raft while its main loop is waiting for a disk and a
// leadership transfer is queued. No goroutine may wait for that transfer forever.
func TestShutdownWithQueuedTransfer(t *testing.T) {
	sweep.Heavy(t)
	for range 8 { // several attempts, because raft may process the transfer first
		synctest.Test(t, func(t *testing.T) {
			opt, disks := withFaults()
			c := NewCluster(t, 3, opt)
			c.WaitReady()
			leader := c.Leader()
			hang := faultfs.NewHang(faultfs.Of(faultfs.Mutating, "/log/"))
			defer hang.Release()
			disks(leader).SetFault(hang.Fault)
			var wg sync.WaitGroup
			defer wg.Wait()
			db := c.DB(leader)
			wg.Go(func() { db.Set(context.Background(), "k", nil) })
			<-hang.Reached()
			wg.Go(func() { db.TransferLeadership(context.Background(), "") })
			synctest.Wait()
			time.AfterFunc(time.Second, hang.Release)
			c.Crash(leader)
			c.Restart(leader)
		})
	}
}

// TestTransferToAny asks a follower to transfer leadership to any other member. Only one transfer
// may happen, even if the follower learns of the new leader before the old leader responds. A
// simulation once found that leaders transferred leadership to each other 150 times per second
// until ctx was done.
func TestTransferToAny(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		for range 5 {
			leader := c.Leader()
			asked := (leader + 1) % 3
			c.Delay(leader, asked, 20*time.Millisecond)
			before := c.DB(leader).Status().Term
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			err := c.DB(asked).TransferLeadership(ctx, "")
			cancel()
			if err != nil {
				t.Error(err)
			}
			c.Delay(leader, asked, 0)
			next := c.Leader()
			if term := c.DB(next).Status().Term; next == leader || term != before+1 {
				t.Errorf("member %d was the leader in term %d, now member %d is the leader in term %d", leader, before, next, term)
			}
			c.WaitReady()
		}
	})
}
