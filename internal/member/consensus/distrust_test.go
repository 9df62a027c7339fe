package consensus

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
)

// TestFormerLeaderCampaignsFirst checks that a leader that failed long ago does not wait as long as
// the one that has just failed, which would otherwise be elected again because it has the longest
// log.
func TestFormerLeaderCampaignsFirst(t *testing.T) {
	d := &distrust{node: &Node{cfg: Config{ElectionTimeout: time.Second}}, replaced: map[string]replacement{}}
	d.replace("a", "a:1", 1)
	d.replace("b", "b:1", 2)
	if a, b := d.replaced["a"].delay(), d.replaced["b"].delay(); a != timeouts.CampaignDelay || b != timeouts.CampaignDelay {
		t.Errorf("two leaders that failed in a row wait for %v and %v timeouts", a, b)
	}
	d.lasts(nil, time.Now().Add(-d.takes(timeouts.Trust)))
	d.replace("b", "b:1", 4)
	if a, b := d.replaced["a"].delay(), d.replaced["b"].delay(); a == 0 || a+2 > b {
		t.Errorf("the former leader waits for %v timeouts, and the latest one for %v", a, b)
	}
}

// TestRefusalEndsWithTheFault has one follower refuse a leader that the others trust again.
func TestRefusalEndsWithTheFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNet(t, "a", "b", "c")
		if _, _, err := n.nodes["a"].Commit(t.Context(), epoch); err != nil {
			t.Fatal(err)
		}
		id, addr, _ := n.nodes["a"].Leader()
		leader, follower := n.nodes[id], n.nodes[map[string]string{"a": "b", "b": "c", "c": "a"}[id]]
		term, timeout := leader.Raft().CurrentTerm(), leader.cfg.ElectionTimeout
		follower.distrust.refusal.Store(&refusal{id, addr, term, time.Now().Add(timeouts.Refuse.Of(timeout))})
		for range 4 {
			leader.delays.stored(timeout)
			<-time.After(timeout / 2)
		}
		if follower.CheckLeader(term) == nil {
			t.Fatal("the refusal has ended while the leader was slow")
		}
		<-time.After(2 * timeout)
		if err := follower.CheckLeader(term); err != nil {
			t.Errorf("after the fault: %v", err)
		}
	})
}

// TestRefusalLastsWithItsMajority has both followers refuse a leader that shows no fault.
func TestRefusalLastsWithItsMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNet(t, "a", "b", "c")
		if _, _, err := n.nodes["a"].Commit(t.Context(), epoch); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		id, addr, _ := n.nodes["a"].Leader()
		term := n.nodes[id].Raft().CurrentTerm()
		followers := slices.DeleteFunc([]string{"a", "b", "c"}, func(f string) bool { return f == id })
		for _, f := range followers {
			d := n.nodes[f].distrust
			d.term.Store(term)
			d.refusal.Store(&refusal{id, addr, term, time.Now().Add(d.takes(timeouts.Refuse))})
		}
		d := n.nodes[followers[0]].distrust
		if d.relent() {
			t.Fatal("a follower accepts the leader again, although a majority refuses it")
		}
		n.silent.Store(followers[1])
		began := time.Now()
		if ended := d.relent(); !ended || time.Since(began) > d.takes(timeouts.Round) {
			t.Errorf("with a silent follower, relent returned %v after %v", ended, time.Since(began))
		}
	})
}
