package autopilot

import (
	"cmp"
	"slices"
)

// Row is what the leader knows about the role and the health of one member, which may be the leader
// itself.
type Row struct {
	ID, Zone           string
	Self, Voter, Spare bool
	ToBeVoter          bool   // it was added as a voter, and is promoted as soon as it has caught up
	Replaces           string // for a spare, the ID of the voter that it is recorded to replace

	Registered bool // the cluster has recorded a start of its data directory, so it may vote
	Unproven   bool // it has not confirmed an entry to this leader yet, so it may have ended unnoticed
	Expected   bool // it could succeed this stopping member, and may be restarting if it is down

	Unready  string // why it may not be promoted to a voter, or ""
	Healthy  bool   // its data is not damaged, and its disk has free space
	Stopping bool   // it has announced that it is shutting down
	Failing  bool   // the latest request to it has failed
	Behind   bool   // it is not keeping up with the log at the moment
	DiskFull bool   // it answers, but refuses log entries for lack of disk space
	Gone     bool   // it is down: it has not answered for a few election timeouts
	// Silent is true if the member has not answered for Settings.ReplaceAfter. Lagging is true if
	// it has not kept up with the log for that long.
	Silent, Lagging bool
	Unlisted        bool // the cluster's DNS name no longer resolves to it
}

func (r Row) canBePromoted() bool { return !r.Voter && r.Unready == "" }

// Table describes all members of a cluster, in the order in which they joined.
type Table []Row

func (t Table) filter(ok func(Row) bool) Table {
	return slices.DeleteFunc(slices.Clone(t), func(r Row) bool { return !ok(r) })
}

func (t Table) voters() Table { return t.filter(func(r Row) bool { return r.Voter }) }

func (t Table) find(id string) (Row, bool) {
	if i := slices.IndexFunc(t, func(r Row) bool { return r.ID == id }); i >= 0 {
		return t[i], true
	}
	return Row{}, false
}

// Change is one membership change for the leader to make. The zero value means that there is
// nothing to do.
type Change struct {
	Kind     ChangeKind
	ID       string
	Replaces string // the voter that the spare named by ID replaces, if such a replacement is planned
}

// ChangeKind is the kind of a Change.
type ChangeKind uint8

const (
	PromoteJoiner ChangeKind = iota + 1 // promote a member that was added as a voter, and has caught up
	PromoteSpare
	Demote      // turn a voter into a spare; a leader first transfers its leadership
	RemoveSpare // remove a spare that does not answer; its data directory may join again
	// RecordPlan stores in the replicated state that the spare will replace the voter
	// Change.Replaces. DropPlan deletes that record.
	RecordPlan
	DropPlan
	RemoveReplaced // permanently remove the voter Change.Replaces
)

// NextChange returns the next membership change for the leader to make. want is the desired number
// of voters (Settings.Voters), or 0 if the leader does not maintain one.
//
// If want is set, each change follows from the table alone. A replacement is promoted before the
// old voter is demoted, so a new leader needs no recorded plan to finish: it finds one voter too
// many.
//
// A voter that is down, and to which the name no longer resolves, loses its vote at once. That is
// safe, because it stays a spare until Settings.ReplaceAfter has passed.
func NextChange(t Table, want int) Change {
	if i := slices.IndexFunc(t, func(r Row) bool { return r.ToBeVoter && r.canBePromoted() }); i >= 0 {
		return Change{Kind: PromoteJoiner, ID: t[i].ID}
	}
	if want == 0 {
		return cmp.Or(t.continueReplacement(true), t.planReplacement())
	}
	voters := t.voters()
	if len(voters) > want {
		return Change{Kind: Demote, ID: voters.voterToDemote().ID}
	}
	staying := voters.filter(func(r Row) bool { return r.demotionPriority() < laggingVoter })
	if spare, ok := t.spareToPromote(staying); ok && (len(staying) < want || staying.zonesImprovedBy(spare)) {
		return Change{Kind: PromoteSpare, ID: spare.ID}
	}
	if i := slices.IndexFunc(t, func(r Row) bool { return r.Spare && r.Silent }); i >= 0 {
		return Change{Kind: RemoveSpare, ID: t[i].ID}
	}
	return t.continueReplacement(false)
}

// demotionPriority ranks voters by how urgently they should lose their vote. A higher value is more
// urgent.
type demotionPriority int

const (
	healthyVoter demotionPriority = iota
	behindVoter                   // is not replaced, but is demoted first if there are too many voters
	laggingVoter
	stoppingVoter
	deadVoter
)

func (r Row) demotionPriority() demotionPriority {
	switch {
	case r.Silent, r.DiskFull, r.Gone && (r.Unlisted || r.Stopping):
		return deadVoter
	case r.Stopping:
		return stoppingVoter
	case r.Lagging:
		return laggingVoter
	case r.Behind || !r.Healthy:
		return behindVoter
	}
	return healthyVoter
}

// voterToDemote returns the voter in the worst condition, and among equals the one in the most
// crowded zone. After that, it prefers a follower, because the leader would first have to transfer
// its leadership, and then the newest member.
func (t Table) voterToDemote() Row {
	follower := func(r Row) int { return map[bool]int{false: 1}[r.Self] }
	newest := slices.Clone(t)
	slices.Reverse(newest)
	return slices.MaxFunc(newest, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.demotionPriority(), b.demotionPriority()), cmp.Compare(t.othersInZone(a), t.othersInZone(b)), cmp.Compare(follower(a), follower(b)))
	})
}

// spareToPromote returns the oldest spare that may be promoted, in the zone that has the fewest of
// these voters.
func (t Table) spareToPromote(voters Table) (Row, bool) {
	spares := t.filter(func(r Row) bool { return r.Spare && r.canBePromoted() })
	if len(spares) == 0 {
		return Row{}, false
	}
	return slices.MinFunc(spares, func(a, b Row) int { return cmp.Compare(voters.zonePenalty(a), voters.zonePenalty(b)) }), true
}

// continueReplacement returns the change that advances or cancels a recorded plan to replace a
// voter by a spare. Without Settings.Voters, the plan must be in the replicated state, because a
// new leader could not otherwise tell whether the spare has already been promoted for that voter.
func (t Table) continueReplacement(mayBegin bool) Change {
	i := slices.IndexFunc(t, func(r Row) bool { return r.Replaces != "" })
	if i < 0 {
		return Change{}
	}
	spare := t[i]
	c := Change{DropPlan, spare.ID, spare.Replaces}
	if old, _ := t.find(spare.Replaces); spare.Voter {
		c.Kind = RemoveReplaced
	} else if mayBegin && spare.canBePromoted() && old.Voter && old.Silent {
		c.Kind = PromoteSpare
	}
	return c
}

// planReplacement returns the change which records that the newest promotable spare will replace
// the newest voter that has stopped answering.
func (t Table) planReplacement() Change {
	spares, silent := t.filter(func(r Row) bool { return r.Spare && r.canBePromoted() }), t.filter(func(r Row) bool { return r.Voter && r.Silent })
	if len(spares) == 0 || len(silent) == 0 {
		return Change{}
	}
	return Change{RecordPlan, spares[len(spares)-1].ID, silent[len(silent)-1].ID}
}
