package sim

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
	"github.com/replkv/replkv/tests/sim/workload"
)

// TestEveryPlanLearnsThePast checks that watches run whenever the history is compacted.
func TestEveryPlanLearnsThePast(t *testing.T) {
	for seed := range uint64(400) {
		p, err := newPlan(Config{Seed: seed})
		if err != nil || p.history >= 0 && !slices.Contains(p.workloads, "watch") {
			t.Errorf("seed %d, where nothing reports what was committed: %v, %v", seed, &p, err)
		}
	}
}

func TestMissingEvents(t *testing.T) {
	c := Coverage{}
	if got := c.Missing(SomeSeeds - 1); len(got) != 0 {
		t.Errorf("few seeds: %q", got)
	}
	for _, n := range []int{SomeSeeds, ManySeeds} {
		if got := c.Missing(n); !slices.Contains(got, workload.CountDone) {
			t.Errorf("%d seeds: %q", n, got)
		}
	}
}

// TestPlantedEnds checks which errors the simulation accepts as reasons for a member to stop,
// depending on whether its disk is failing.
func TestPlantedEnds(t *testing.T) {
	for _, c := range []struct {
		failing, ends error
		fine          bool
	}{
		{syscall.EIO, fmt.Errorf("the log: %w", syscall.EIO), true},
		{syscall.EIO, raftlog.ErrStalled, true},
		{syscall.EIO, replkv.ErrRemoved, true},
		{syscall.EIO, syscall.ENOSPC, false},
		{syscall.EIO, replkv.ErrCorrupt, false},
		{nil, syscall.EIO, false},
	} {
		r := newRun(Config{}, plan{members: 3})
		r.log, r.c = &timeline{}, cluster.New(3)
		r.nemesis = newNemesis(r)
		r.nemesis.member(0).life = &life{}
		r.nemesis.edges(0, &hook.Edges{FS: disk.NewMem()})
		r.nemesis.members[0].failing = c.failing
		if r.nemesis.ended(0, c.ends); (len(r.failures) == 0) != c.fine {
			t.Errorf("a disk that fails with %v, and a member that stops with %v: %q", c.failing, c.ends, r.failures)
		}
	}
}
