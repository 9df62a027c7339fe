package place

import (
	"cmp"
	"slices"
)

// Row is what the leader knows about one member, which may be itself.
type Row struct {
	ID, Zone           string
	Self, Voter, Spare bool
	ToBeVoter          bool   // it is promoted as soon as it may be
	Replaces           string // the plan that the state records for a spare

	Unready  string // why it may not be promoted
	Fit      bool   // it has no damage, and room on its disk
	Stopping bool   // it has said goodbye
	Failing  bool   // the latest request to it has failed
	Behind   bool   // it does not keep up at the moment
	Full     bool   // it answers, but refuses entries for lack of space
	Gone     bool   // it has not answered for a few election timeouts
	// Silent and Lagging are true if it has not answered, or not kept up, for ReplaceAfter.
	Silent, Lagging bool
	Unlisted        bool // the cluster's name no longer stands for it
}

func (r Row) promotable() bool { return !r.Voter && r.Unready == "" }

// Table is all members, the oldest first.
type Table []Row

func (t Table) only(ok func(Row) bool) Table {
	return slices.DeleteFunc(slices.Clone(t), func(r Row) bool { return !ok(r) })
}

func (t Table) voters() Table { return t.only(func(r Row) bool { return r.Voter }) }

func (t Table) find(id string) (Row, bool) {
	if i := slices.IndexFunc(t, func(r Row) bool { return r.ID == id }); i >= 0 {
		return t[i], true
	}
	return Row{}, false
}

// Change is one step of the leader. Its zero value is none.
type Change struct {
	Kind     ChangeKind
	ID       string
	Replaces string // the voter that the spare ID replaces, if there is a plan
}

// ChangeKind is the kind of a Change.
type ChangeKind uint8

const (
	PromoteJoiner ChangeKind = iota + 1 // a member that was added as a voter
	PromoteSpare
	Demote      // make a voter a spare; the leader hands over first
	RemoveSpare // its directory may join again
	RecordPlan
	DropPlan
	RemoveReplaced // remove the voter Change.Replaces for good
)

// NextChange returns the leader's next step. want is Settings.Voters, or 0 if that has no effect.
//
// With want, each step follows from the table alone, so the next leader needs no plan to finish a change: it finds one
// voter too many. A successor is promoted before a voter is demoted.
func NextChange(t Table, want int) Change {
	if i := slices.IndexFunc(t, func(r Row) bool { return r.ToBeVoter && r.promotable() }); i >= 0 {
		return Change{Kind: PromoteJoiner, ID: t[i].ID}
	}
	if want == 0 {
		return cmp.Or(t.followPlan(true), t.makePlan())
	}
	voters := t.voters()
	if len(voters) > want {
		return Change{Kind: Demote, ID: voters.leastNeeded().ID}
	}
	staying := voters.only(func(r Row) bool { return r.reasonToGo() < lagging })
	if spare, ok := t.successor(staying); ok && (len(staying) < want || staying.spreadsBy(spare)) {
		return Change{Kind: PromoteSpare, ID: spare.ID}
	}
	if i := slices.IndexFunc(t, func(r Row) bool { return r.Spare && r.Silent }); i >= 0 {
		return Change{Kind: RemoveSpare, ID: t[i].ID}
	}
	return t.followPlan(false)
}

// reasonToGo orders the voters that might lose their vote.
type reasonToGo int

const (
	noReason reasonToGo = iota
	behind              // this one matters only if there are too many voters
	lagging
	stopping
	dead
)

func (r Row) reasonToGo() reasonToGo {
	switch {
	case r.Silent, r.Full, r.Gone && (r.Unlisted || r.Stopping):
		return dead
	case r.Stopping:
		return stopping
	case r.Lagging:
		return lagging
	case r.Behind || !r.Fit:
		return behind
	}
	return noReason
}

// leastNeeded returns the voter to demote. Of equals, it is the newest, but the leader last, because it must hand over first.
func (t Table) leastNeeded() Row {
	follower := func(r Row) int { return map[bool]int{false: 1}[r.Self] }
	newest := slices.Clone(t)
	slices.Reverse(newest)
	return slices.MaxFunc(newest, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.reasonToGo(), b.reasonToGo()), cmp.Compare(t.crowd(a), t.crowd(b)), cmp.Compare(follower(a), follower(b)))
	})
}

// successor returns the oldest spare that may be promoted, in the zone that has the fewest of these voters.
func (t Table) successor(voters Table) (Row, bool) {
	spares := t.only(func(r Row) bool { return r.Spare && r.promotable() })
	if len(spares) == 0 {
		return Row{}, false
	}
	return slices.MinFunc(spares, func(a, b Row) int { return cmp.Compare(voters.rivals(a), voters.rivals(b)) }), true
}

// followPlan finishes or drops a recorded plan. Without Settings.Voters, the plan is in the state, because a new leader
// could not tell otherwise whether a spare has already taken the voter's place.
func (t Table) followPlan(mayBegin bool) Change {
	i := slices.IndexFunc(t, func(r Row) bool { return r.Replaces != "" })
	if i < 0 {
		return Change{}
	}
	spare := t[i]
	c := Change{DropPlan, spare.ID, spare.Replaces}
	if old, _ := t.find(spare.Replaces); spare.Voter {
		c.Kind = RemoveReplaced
	} else if mayBegin && spare.promotable() && old.Voter && old.Silent {
		c.Kind = PromoteSpare
	}
	return c
}

// makePlan pairs the newest spare that may be promoted with the newest silent voter.
func (t Table) makePlan() Change {
	spares, silent := t.only(func(r Row) bool { return r.Spare && r.promotable() }), t.only(func(r Row) bool { return r.Voter && r.Silent })
	if len(spares) == 0 || len(silent) == 0 {
		return Change{}
	}
	return Change{RecordPlan, spares[len(spares)-1].ID, silent[len(silent)-1].ID}
}
