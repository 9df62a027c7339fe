package condition

import (
	"errors"
	"slices"
)

// ErrDisputed is why a new replica is not ready during a dispute. Its readiness would let a rollout
// stop the next member.
var ErrDisputed = errors.New("a dispute is open, and an old member may have the only right data")

// Dispute is the latest difference without a majority that a member knows of. Each member stores it
// and passes it on, so it outlasts those that have found it. It is not in the replicated state,
// because it must also be recorded without a quorum, in every format, and by a member that applies
// no entries. The zero value means that there has been none.
//
// It records how many independent states must agree, and not which members. A member can return
// under its old ID with a copy, and a new one that has applied the whole log is a true witness.
//
// A majority that outvotes a member does not end the dispute, because it may be about another key.
// The comparison after the repair does. Only a majority with a damaged member ends it at once,
// because the repairs may leave only copies of one state.
type Dispute struct {
	Number uint64 `json:"number"` // counts the cluster's disputes, so that an ended one is not taken for a new one
	Stage  Stage  `json:"stage"`
	// Needs is how many independent states must agree to end it. So those that have left still
	// count against the others.
	Needs int    `json:"needs,omitempty"`
	Text  string `json:"text,omitempty"` // the difference as it was first found; it names members, but no data
}

// Stage is how far a dispute has come. It never decreases.
type Stage uint8

// These numbers are part of the protocol between members, and of their files.
const (
	Open     Stage = iota + 1
	Decided        // enough independent states have agreed
	Accepted       // an operator has accepted the data of the running members
)

// IsOpen reports whether the members' data is in doubt.
func (d Dispute) IsOpen() bool { return d.Stage == Open }

// Merge returns what a member knows that has heard of both.
func (d Dispute) Merge(o Dispute) Dispute {
	if o.Number > d.Number || (o.Number == d.Number && o.Stage > d.Stage) {
		return o
	}
	if o.Number == d.Number && o.IsOpen() && d.IsOpen() {
		d.Needs = max(d.Needs, o.Needs)
	}
	return d
}

// AfterVotes returns the dispute after votes have differed without a majority.
func (d Dispute) AfterVotes(votes []Vote, text string) Dispute {
	if !d.IsOpen() {
		d = Dispute{Number: d.Number + 1, Stage: Open, Text: text}
	}
	states := 0
	for hash, group := range byHash(votes) {
		if hash != "" {
			states += weight(group)
		}
	}
	d.Needs = max(d.Needs, fewestStates, states/2+1)
	return d
}

// YieldsTo reports whether members that agree have enough independent states to be trusted in spite
// of the dispute.
func (d Dispute) YieldsTo(agreeing []Vote) bool {
	return !d.IsOpen() || independent(agreeing) >= max(d.Needs, fewestStates)
}

// Majority is like the function Majority, but the states that have left since the dispute began
// still count.
func (d Dispute) Majority(votes []Vote) []string {
	ids := Majority(votes)
	if !d.YieldsTo(where(votes, func(v *Vote) bool { return slices.Contains(ids, v.ID) })) {
		return nil
	}
	return ids
}

// End returns the dispute at a stage, unless there has been none, or it has come further.
func (d Dispute) End(at Stage) Dispute {
	if d.Stage == 0 || d.Stage >= at {
		return d
	}
	return Dispute{Number: d.Number, Stage: at}
}
