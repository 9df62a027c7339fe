package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/flight"
)

// TestNetworkTime checks that the leader counts the round trip to the farthest member of its
// nearest quorum, and a follower twice that to the leader.
func TestNetworkTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNet(t, "a", "b", "c", "d", "e")
		if _, _, err := n.nodes["a"].Commit(t.Context(), epoch); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // until all members know the leader
		synctest.Wait()
		leader, _, _ := n.nodes["a"].Leader()
		measure := func(node *Node, trips map[string]time.Duration) time.Duration {
			clear(node.distances.trips)
			for id, trip := range trips {
				node.distances.note(id, time.Now().Add(-trip))
				node.distances.note(id, time.Now().Add(-trip))
			}
			return node.NetworkTime()
		}
		trips := map[string]time.Duration{}
		for id, node := range n.nodes {
			if id == leader {
				continue
			}
			trips[id] = time.Duration(len(trips)+1) * time.Millisecond
			if got := measure(node, map[string]time.Duration{leader: trips[id]}); got != 2*trips[id] {
				t.Errorf("a follower that is %v away: %v", trips[id], got)
			}
		}
		if got := measure(n.nodes[leader], trips); got != 2*time.Millisecond {
			t.Errorf("the leader with followers at %v: %v", trips, got)
		}
		for id, trip := range trips {
			if trip == time.Millisecond {
				n.nodes[leader].distances.lost(id)
			}
		}
		if got := n.nodes[leader].NetworkTime(); got != 3*time.Millisecond {
			t.Errorf("the leader without its nearest follower: %v", got)
		}
	})
}

// TestWideWindowExcusesNoLongerStandstill checks how many uncommitted bytes explain a commit index
// that does not rise.
func TestWideWindowExcusesNoLongerStandstill(t *testing.T) {
	for _, c := range []struct{ entries, size, want int64 }{
		{1, 1 << 10, 1 << 10},
		{16, 32 << 10, 512 << 10},
		{16, 256 << 10, flight.FirstBytes},
		{3, 1 << 20, 2 << 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			node := newNet(t, "a").nodes["a"]
			if _, _, err := node.Commit(t.Context(), epoch); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			commit := node.Raft().LastIndex()
			for i := range uint64(c.entries) {
				if err := node.cfg.Log.StoreLog(&raft.Log{Index: commit + 1 + i, Term: node.Raft().CurrentTerm(), Data: make([]byte, c.size)}); err != nil {
					t.Fatal(err)
				}
			}
			if got := node.nextToCommit(commit); got < c.want || got > c.want+100*c.entries {
				t.Errorf("%+v: %d bytes", c, got)
			}
		})
	}
}
