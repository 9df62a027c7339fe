package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/tests/sim/liveness"
)

// These times are in election timeouts.
const (
	normalWrite  = 2
	resumeWithin = 15
	admitWithin  = 6
	// calm is how long followers take to forget that they have replaced leaders. Until then, they
	// are more patient with the next one.
	calm = 12
)

// lastingAilment returns the ailment that besiege causes, and the random numbers for its other choices.
func (c Config) lastingAilment() (ailment, *rand.Rand) {
	rng := c.random(streamSiege)
	return pick(rng, ailments...), rng
}

// besiege gives a cluster that has recovered one ailment that lasts, and checks the rules of
// package liveness. Either a minority of the voters is sick, or a majority, which is then cured.
func (n *nemesis) besiege() {
	a, rng := n.r.cfg.lastingAilment()
	n.rng = rng
	outage := n.rng.IntN(3) == 0
	pause(context.Background(), calm*n.r.plan.election)
	if !slices.ContainsFunc(n.c.Up(), func(i int) bool { return n.c.DB(i).Status().Health.State != replkv.Healthy }) {
		n.r.count(countHealthy)
	}
	voters := n.lineUp()
	tolerated := len(voters) - (n.voters()/2 + 1)
	sick, well := voters[:max(tolerated, 0)], voters[max(tolerated, 0):]
	if outage {
		sick, well = voters[:tolerated+1], nil
	}
	var cures []func()
	for _, i := range sick {
		what, cure := a.begin(n, i)
		n.note("%s, lasting: %s, %s", a.name, n.name(i), what)
		cures = append(cures, cure)
	}
	record := n.observe(a, well)
	for _, cure := range cures {
		cure()
	}
	n.note("cures all members")
	switch {
	case record.Stopped():
		n.r.count(countOutages)
	case !outage && len(sick) > 0:
		n.r.count(countSieges)
	}
	n.observe(a, voters)
}

// lineUp returns the running voters in the order in which they fall sick. The leader is usually
// first, and otherwise last.
func (n *nemesis) lineUp() []int {
	table := n.table()
	voters := slices.DeleteFunc(n.c.Up(), func(i int) bool {
		return !slices.ContainsFunc(table, func(m replkv.MemberStatus) bool { return m.ID == n.c.Members[i].ID && !m.Nonvoter })
	})
	if leader, ok := n.leader(); ok && slices.Contains(voters, leader) {
		at := slices.Index(voters, leader)
		voters = slices.Concat(voters[at:], voters[:at])
	}
	if n.rng.IntN(3) == 0 {
		slices.Reverse(voters)
	}
	return voters
}

// observe checks the rules, for a healthy majority that may be empty.
func (n *nemesis) observe(a ailment, well []int) *liveness.Record {
	var value []byte // small values cause fewer snapshots, which take most of the real time
	if a.name == largeLoss.name {
		value = make([]byte, mtu+100)
	}
	var members []liveness.Member
	for _, i := range n.c.Up() {
		db := n.c.DB(i)
		members = append(members, liveness.Member{ID: n.c.Members[i].ID, Well: slices.Contains(well, i),
			Status: func(context.Context) liveness.Status {
				s := db.Status()
				return liveness.Status{Healthy: s.Health.State == replkv.Healthy, Term: s.Term, Applied: s.AppliedIndex}
			},
			Write: func(ctx context.Context) error {
				_, err := db.Set(ctx, "siege", value)
				return err
			}})
	}
	timeouts := func(k time.Duration) time.Duration { return k * n.r.plan.election }
	record := liveness.Observe(context.Background(),
		liveness.Limits{Normal: timeouts(normalWrite), Resume: timeouts(resumeWithin), Admit: timeouts(admitWithin)}, members)
	if at, ok := record.Resumed(); ok && len(well) > 0 {
		n.note("writes resumed after %.1f election timeouts", float64(at)/float64(n.r.plan.election))
	}
	for _, v := range record.Judge() {
		n.r.fail("%s: %s", a.name, v)
	}
	return record
}
