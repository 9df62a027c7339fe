package consensus

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestStaleConfirmIgnored checks that a response counts only for rounds that began before the
// request was sent, and only in the same term.
func TestStaleConfirmIgnored(t *testing.T) {
	var c confirmer
	c.init(&Node{cfg: Config{ID: "a"}})
	voters := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	b, other := &confirmPeer{id: "b"}, &confirmPeer{id: "c"}
	c.peers["b"], c.peers["c"] = b, other
	want := func(yes int, stale bool) {
		t.Helper()
		if _, got, old := c.count(voters, c.round, 7); got != yes || old != stale {
			t.Errorf("in round %d: %d yes, stale %v; want %d, %v", c.round, got, old, yes, stale)
		}
	}
	c.round = 4
	want(1, false) // only this member
	c.round = 5    // begins while b is still responding to the request from round 4
	c.answer(b, 4, 7, true)
	want(1, false)
	c.answer(b, 5, 7, true)
	want(2, false)
	c.answer(b, 4, 7, true) // a late response
	want(2, false)
	c.answer(other, 5, 7, false) // no longer a voter
	want(2, false)
	c.round++
	want(1, false)
	c.answer(b, 6, 8, true)
	want(1, true)
}

// TestRequestConfirms checks that a follower's request for a read index counts as its confirmation if
// it has the leader's term and both are a quorum, and that the leader asks the other voters if not.
func TestRequestConfirms(t *testing.T) {
	sweep.Heavy(t)
	for _, ids := range [][]string{{"a", "b", "c"}, {"a", "b", "c", "d"}} {
		n := newNet(t, ids...)
		if _, _, err := n.nodes["a"].Commit(t.Context(), epoch); err != nil {
			t.Fatal(err)
		}
		id, _, _ := n.nodes["a"].Leader()
		leader, follower := n.nodes[id], "a"
		if id == follower {
			follower = "b"
		}
		term := leader.Raft().CurrentTerm()
		for _, c := range []struct {
			id     string
			term   uint64
			quorum bool
		}{{follower, term, len(ids) == 3}, {follower, term - 1, false}, {follower, term + 1, false}, {follower, 0, false}, {"x", term, false}} {
			n.confirms.Store(0)
			if _, _, err := leader.ReadIndexFor(t.Context(), c.id, c.term); err != nil {
				t.Fatal(err)
			}
			if asked := n.confirms.Load() > 0; asked == c.quorum {
				t.Errorf("%d voters, %s confirms term %d of %d: asked others: %v", len(ids), c.id, c.term, term, asked)
			}
		}
	}
}

// TestRemovedVoterReleased checks that a removed voter's goroutine and state are released.
func TestRemovedVoterReleased(t *testing.T) {
	c := &newNet(t, "a").nodes["a"].reads.conf
	asking := func() int {
		buf := make([]byte, 1<<20)
		return strings.Count(string(buf[:runtime.Stack(buf, true)]), "(*confirmer).ask(")
	}
	voters := []raft.Server{{ID: "a"}, {ID: "b", Address: "127.0.0.1:1"}, {ID: "c", Address: "127.0.0.1:2"}}
	for _, n := range []int{3, 2, 1, 2} {
		c.begin(voters[:n])
		for end := time.Now().Add(30 * time.Second); asking() != n-1; {
			if time.Now().After(end) {
				t.Fatalf("%d goroutines ask voters, with %d voters", asking(), n)
			}
			runtime.Gosched()
		}
		if len(c.peers) != n-1 {
			t.Errorf("%d peers are tracked, with %d voters", len(c.peers), n)
		}
	}
}

// TestNoReadIndexBeforeEpoch checks that a leader answers no read until it has applied a command of its own term. Its
// commit index may be too low until then.
func TestNoReadIndexBeforeEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNet(t, "a", "b", "c")
		if _, _, err := n.nodes["a"].Commit(t.Context(), epoch); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // until every entry has been applied
		id, _, _ := n.nodes["a"].Leader()
		leader := n.nodes[id]
		machine := leader.cfg.State.(*counter)
		st := machine.State()
		st.CommandTerm--
		machine.state.Store(&st)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if index, _, err := leader.ReadIndexFor(ctx, "other", 0); err == nil {
			t.Errorf("the leader has answered with index %d", index)
		}
	})
}
