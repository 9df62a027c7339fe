package place

import (
	"fmt"
	"slices"
)

// This file decides what a member does when a peer refuses its directory. The peer may itself be wrong, for example
// because its disk is from an earlier founding, so the member asks all others first.

// Inquiry is what the others say about a member's directory.
type Inquiry struct {
	Refusals []Refusal // one for each peer that refuses it
	Works    bool      // a leader with a majority has just accepted it
}

// Refusal is a peer's refusal of this member's directory.
type Refusal struct {
	By    string
	Err   error
	Voter bool // according to this member
	Leads bool
	// Trusted is true if this member accepts the peer's directory, and they have the same lineage or both have none.
	Trusted bool
	// Absent is true if the peer is a founder that has never taken part in this member's history.
	Absent bool
}

type verdict int

const (
	stay    verdict = iota
	abstain         // keep running, but do not vote
	yield           // stop, and mark nothing: the cluster was founded empty by mistake
	leave           // the directory is no member
)

// inquire asks the others, and acts on their answers. The member stops or leaves only if two inquiries in a row agree,
// because that cannot be undone. lost is true if it has long been without a leader.
func (r *round) inquire(lost bool) Step {
	if step, due := r.greetLeaders(); due {
		return step
	}
	q := r.answers.Inquiry
	if q == nil {
		return Step{Action: Inquire, Peers: only(r.others(), r.related)}
	}
	hasty := r.Search != ByList && r.Unconfirmed == "" && r.Lineage == [16]byte{}
	v, by := q.weigh(r.voters(), lost, hasty)
	repeated := v == r.notes.verdict
	r.notes.verdict, r.notes.inquired, r.notes.Suspected = v, r.Now, v >= yield
	switch {
	case v == stay && (q.Works || r.Lineage == [16]byte{}):
		return Step{Action: Trust}
	case v == stay: // within a lineage, a refusal stays true if its author goes away
		return Step{Action: Rest}
	case v == abstain || !repeated:
		return Step{Action: Abstain, Why: by.Err}
	case v == yield:
		return Step{Action: Stop, Why: fmt.Errorf("this cluster was founded empty without %s, which has the data of an earlier one; nothing was deleted: %w", by.By, by.Err)}
	}
	return Step{Action: Leave, Why: by.Err}
}

// weigh returns the verdict, and the refusal that leads to it. hasty is true if this member may have founded the cluster
// without waiting for all founders to say that they are empty.
func (q *Inquiry) weigh(voters int, lost, hasty bool) (verdict, Refusal) {
	against := slices.DeleteFunc(slices.Clone(q.Refusals), func(x Refusal) bool { return !x.Voter })
	first := func(is func(x Refusal) bool) (Refusal, bool) {
		if i := slices.IndexFunc(q.Refusals, is); i >= 0 {
			return q.Refusals[i], true
		}
		return Refusal{}, false
	}
	if !q.Works && len(against) > 0 && voters-len(against) <= voters/2 {
		return leave, against[0]
	}
	if x, ok := first(func(x Refusal) bool { return x.Absent }); ok && hasty {
		return yield, x
	}
	if q.Works {
		return stay, Refusal{}
	}
	if x, ok := first(func(x Refusal) bool { return x.Leads && (x.Trusted || lost) }); ok {
		return leave, x
	}
	if x, ok := first(func(x Refusal) bool { return x.Trusted && !x.Absent }); ok {
		return abstain, x
	}
	return stay, Refusal{}
}
