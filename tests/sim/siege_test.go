package sim

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// onFive runs a siege on a healthy cluster of five voters, whose other parameters the seed
// determines.
func onFive(t *testing.T, seed uint64, siege func(t *testing.T, n *nemesis)) {
	t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
		cfg := Config{Seed: seed, Out: t.TempDir()}
		p, err := newPlan(cfg)
		if err != nil {
			t.Fatal(err)
		}
		p.members = 5
		p.rollout = false
		p.remote = false
		r := newRun(cfg, p)
		synctest.Test(t, func(t *testing.T) {
			r.log = &timeline{began: time.Now()}
			defer func() {
				if err := r.close(); err != nil {
					t.Error(err)
				}
			}()
			if err := r.open(); err != nil {
				t.Fatal(err)
			}
			r.load.WriteEverywhere(t.Context())
			r.nemesis.rng = cfg.random(streamSiege)
			siege(t, r.nemesis)
		})
		r.report(t)
	})
}

// loseLarge lets a member lose the large packets that it sends or receives, until cure is called.
func loseLarge(n *nemesis, i int, out bool) (cure func()) {
	limit := n.limiter(i, !out, out)
	limit(mtu)
	return func() { limit(0) }
}

// TestSickFollowerIsNotElected lets the leader and a follower lose large packets. If that follower
// were elected, it would have to be replaced as well, and writes would pause for too long.
func TestSickFollowerIsNotElected(t *testing.T) {
	sweep.Heavy(t)
	for seed := range sweep.Size[uint64](12, 60) {
		onFive(t, seed, func(t *testing.T, n *nemesis) {
			leader, _ := n.leader()
			sick := (leader + 1) % 5
			defer loseLarge(n, leader, true)()
			defer loseLarge(n, sick, seed%2 == 0)()
			n.observe(largeLoss, []int{(leader + 2) % 5, (leader + 3) % 5, (leader + 4) % 5})
			if changes := n.c.DB((leader + 2) % 5).Metrics().LeaderChanges; changes > 2 {
				t.Errorf("%d leaders were elected after the first", changes-1)
			}
		})
	}
}

// TestNonvoterAdmitsOutage cuts the leader and a nonvoter off from the others. The leader steps
// down, but still answers the nonvoter, which does not notice for up to three election timeouts. It
// must not report that it is healthy.
func TestNonvoterAdmitsOutage(t *testing.T) {
	sweep.Heavy(t)
	for seed := range sweep.Size[uint64](12, 60) {
		onFive(t, seed, func(t *testing.T, n *nemesis) {
			added := n.c.At(n.c.Add())
			n.network()
			if _, err := n.c.DB(0).AddNonvoter(t.Context(), added.ID, added.Addr); err != nil {
				t.Fatal(err)
			}
			n.open(5)
			n.r.load.WriteEverywhere(t.Context())
			leader, _ := n.leader()
			n.c.Partition([]int{leader, 5}, slices.Delete([]int{0, 1, 2, 3, 4}, leader, leader+1))
			defer n.c.Net.Heal()
			timeout := n.r.plan.election
			if err := cluster.Poll(5*timeout, func() bool { return n.c.DB(leader).Status().Role != "leader" }); err != nil {
				t.Fatal(err)
			}
			time.Sleep(timeout * 5 / 4) // until its next probe has been answered
			for range 16 {
				if h := n.c.DB(5).Status().Health; h.State == replkv.Healthy {
					t.Fatal("the nonvoter is healthy")
				}
				time.Sleep(timeout / 8)
			}
		})
	}
}
