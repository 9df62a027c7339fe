//go:build linux

package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/tests/sim/liveness"
)

// sieges contains the faults that last. With one sick member, the others must go on. With two, no
// write can commit.
var sieges = []kind{
	{name: "lasting cut, one way", sick: 1, possible: canFilter, make: oneWay},
	{name: "lasting loss of large packets", sick: 1, possible: canFilter, make: largeLoss},
	{name: "lasting slow fsync", sick: 1, possible: canTrace, make: crawlingSync},
	{name: "lasting slow process", sick: 1, make: stutter},
	{name: "lasting stale name", sick: 1, possible: canFilter, make: staleName},
	{name: "silent damage, flipped bytes", sick: 1, make: flipBytes},
	{name: "silent damage, changed value", sick: 1, make: changeValue},
	{name: "lasting cut of a majority, one way", sick: 2, possible: canFilter, make: oneWay},
	{name: "lasting loss of a majority's large packets", sick: 2, possible: canFilter, make: largeLoss},
}

// limits are generous, because the machine may be busy.
var limits = liveness.Limits{Normal: 2 * electionTimeout, Resume: 30 * time.Second, Admit: 7 * electionTimeout}

// calm is how long followers take to forget that they have replaced leaders. Until then, they are
// more patient with the next one.
const calm = 12 * electionTimeout

// siegeTime is how long a round with a lasting fault may take on a sound cluster.
const siegeTime = 15 * time.Second

// crawlingSync makes each fsync take longer than a normal write.
func crawlingSync(n *node, _ *rand.Rand) fault { return &traced{n: n, inject: "delay_enter=1100000"} }

// besiege keeps up a fault until the rules of package liveness are decided, and checks them again
// after it has ended. The leader is sick in three cases out of four.
func (c *chaos) besiege(t *testing.T, k kind, w *row) {
	if c.rounds > 2 { // one round cannot make them too patient for the limits
		pauseFor(t.Context(), calm)
	}
	first := c.rng.IntN(len(c.nodes))
	if leader := c.leader(t.Context()); leader != nil && c.rng.IntN(4) > 0 {
		first = slices.Index(c.nodes, leader)
	}
	order := slices.Concat(c.nodes[first:], c.nodes[:first])
	var f several
	for _, n := range order[:k.sick] {
		f = append(f, k.make(n, c.rng))
	}
	well := order[k.sick:]
	if len(well) <= len(order)/2 {
		well = nil
	}
	err := f.begin()
	if err == nil {
		w.times++
		c.observe(t, well)
	}
	if err = errors.Join(err, f.end()); err != nil {
		t.Errorf("round %d: fault %s: %v", c.rounds, k.name, err)
	}
	c.observe(t, order)
}

// observe checks the rules, for a healthy majority that may be empty.
func (c *chaos) observe(t *testing.T, well []*node) {
	var members []liveness.Member
	for _, n := range c.nodes {
		members = append(members, liveness.Member{ID: n.String(), Well: slices.Contains(well, n),
			Write: func(ctx context.Context) error {
				_, err := n.kv.Set(ctx, "siege", make([]byte, 2*mtu))
				return err
			},
			Status: func(ctx context.Context) liveness.Status {
				s, _ := n.tell(ctx)
				return liveness.Status{Healthy: s.GetHealth() == string(replkv.Healthy), Term: s.GetTerm(), Applied: s.GetAppliedIndex()}
			}})
	}
	record := liveness.Observe(t.Context(), limits, members)
	if at, ok := record.Resumed(); len(well) == 0 {
		t.Logf("round %d: all writes stopped: %v", c.rounds, record.Stopped())
	} else if ok {
		t.Logf("round %d: writes through %v resumed after %v", c.rounds, well, at.Round(100*ms))
	}
	for _, v := range record.Judge() {
		c.violation("%s", v)
	}
}
