package sim

import (
	"fmt"
	"path/filepath"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/tests/sim/workload"
)

func (r *run) newLoad(c workload.Cluster) *workload.Load {
	cfg := workload.Config{Cluster: c, Names: r.plan.workloads, Seed: r.cfg.Seed, Start: 1, Compacts: r.plan.history >= 0,
		ElectionTimeout: r.plan.election, Delay: r.plan.delay, Pause: r.plan.pause, Fail: r.fail, Count: r.cover.add,
		Picture: filepath.Join(r.cfg.Out, fmt.Sprintf("replkv-sim-%d.html", r.cfg.Seed))}
	if r.plan.remote {
		cfg.Dial = r.remotes.dial
	}
	return workload.New(cfg)
}

// callable implements workload.Cluster.
type callable struct{ *cluster.Cluster }

func (c callable) Member(i int) (concurrency.Store, string) {
	m := c.At(i)
	if db := m.DB(); db != nil {
		return db, m.ID
	}
	return nil, m.ID
}

func (c callable) Leader() (leader int, ok bool) {
	for i := range c.Len() {
		if db := c.DB(i); db != nil && db.Status().Role == "leader" {
			leader, ok = i, true
		}
	}
	return leader, ok
}
