package sim

import (
	"context"
	"testing"
	"time"
)

// These tests check that the simulation accepts what a cluster may still do after its last fault.

func TestLastWritesOutlastAnElection(t *testing.T) {
	const seed = 79379764960381
	onFive(t, seed, func(t *testing.T, n *nemesis) {
		if n.r.plan.request > n.r.plan.election {
			t.Fatal("choose a seed whose RequestTimeout is at most one election timeout")
		}
		n.c.Partition([]int{0, 1}, []int{2, 3}, []int{4})
		time.AfterFunc(2*n.r.plan.election, n.c.Net.Heal)
		n.r.load.WriteEverywhere(t.Context())
	})
}

func TestValueChangesOnlyOnceItCanBeOutvoted(t *testing.T) {
	onFive(t, 1702203107315, func(t *testing.T, n *nemesis) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		leader, _ := n.leader()
		victim := (leader + 1) % 5
		n.c.Cut(victim, (leader+2)%5)
		n.c.Cut(victim, (leader+3)%5)
		time.AfterFunc(time.Minute, n.c.Net.Heal)
		if err := n.rotOne(ctx, victim, true); err != nil {
			t.Error(err)
		}
	})
}
