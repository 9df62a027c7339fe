package autopilot

import (
	"fmt"
	"slices"
)

// This file decides what a member does when a peer rejects its data directory as outdated or
// unknown. The peer may itself be wrong, for example because its disk is from an earlier cluster
// with the same ID, so the member first asks all other members.
//
// Without a working majority, the word of one peer of the same history still keeps the member from
// voting. It might otherwise elect a leader together with a lagging member.

// RejectionPoll is the result of asking all peers whether they accept this member's data directory.
type RejectionPoll struct {
	Rejections       []PeerRejection // one for each peer that rejects the directory
	AcceptedByLeader bool            // a leader with a quorum has just accepted the directory
}

// PeerRejection says that a peer does not accept this member's data directory, and how much weight
// that peer has.
type PeerRejection struct {
	By    string
	Err   error
	Voter bool // the peer is a voter in this member's configuration
	Leads bool
	// Trusted is true if this member accepts the peer's data directory, and both have the same
	// history ID or both have none.
	Trusted bool
	// NeverParticipated is true if the peer is listed as an initial member, but has never been
	// active in this member's cluster.
	NeverParticipated bool
}

// rejectionOutcome is what a member concludes from a RejectionPoll.
type rejectionOutcome int

const (
	remainMember        rejectionOutcome = iota
	withholdVote                         // keep running, but do not vote
	stopMistakenCluster                  // stop and leave the directory as it is: this cluster was bootstrapped empty by mistake
	leaveCluster                         // the data directory no longer belongs to a member
)

// handleRejection polls the peers about this member's data directory, and acts on their answers.
// The member stops or leaves only if two polls in a row agree, because that cannot be undone.
// longLeaderless is true if it has had no leader for a long time.
func (r *decisionRound) handleRejection(longLeaderless bool) Step {
	if step, due := r.probeAllAndLeaders(); due {
		return step
	}
	q := r.answers.Inquiry
	if q == nil {
		return Step{Action: AskPeersForRejections, Peers: filterPeers(r.others(), r.sameHistoryAs)}
	}
	bootstrappedEarly := r.Search != ByList && r.Unconfirmed == "" && r.Lineage == [16]byte{}
	v, by := q.decide(r.voters(), longLeaderless, bootstrappedEarly)
	repeated := v == r.notes.lastOutcome
	r.notes.lastOutcome = v
	r.notes.polledAt = r.Now
	r.notes.Suspected = v >= stopMistakenCluster
	switch {
	case v == remainMember && (q.AcceptedByLeader || r.Lineage == [16]byte{}):
		return Step{Action: Trust}
	case v == remainMember:
		// In a cluster with a history ID, a rejection remains valid even if the rejecting peer
		// becomes unreachable.
		return Step{Action: Idle}
	case v == withholdVote || !repeated:
		return Step{Action: Abstain, Why: by.Err}
	case v == stopMistakenCluster:
		return Step{Action: Stop, Why: fmt.Errorf("this cluster was bootstrapped empty without %s, which has the data of an earlier one; nothing was deleted: %w", by.By, by.Err)}
	}
	return Step{Action: Leave, Why: by.Err}
}

// decide returns the outcome of the poll, and the rejection that causes it. bootstrappedEarly is
// true if this member may have bootstrapped the cluster without waiting for all initial members to
// report that they are empty.
func (q *RejectionPoll) decide(voters int, longLeaderless, bootstrappedEarly bool) (rejectionOutcome, PeerRejection) {
	against := slices.DeleteFunc(slices.Clone(q.Rejections), func(x PeerRejection) bool { return !x.Voter })
	first := func(is func(x PeerRejection) bool) (PeerRejection, bool) {
		if i := slices.IndexFunc(q.Rejections, is); i >= 0 {
			return q.Rejections[i], true
		}
		return PeerRejection{}, false
	}
	if !q.AcceptedByLeader && len(against) > 0 && voters-len(against) <= voters/2 {
		return leaveCluster, against[0]
	}
	if x, ok := first(func(x PeerRejection) bool { return x.NeverParticipated }); ok && bootstrappedEarly {
		return stopMistakenCluster, x
	}
	if q.AcceptedByLeader {
		return remainMember, PeerRejection{}
	}
	if x, ok := first(func(x PeerRejection) bool { return x.Leads && (x.Trusted || longLeaderless) }); ok {
		return leaveCluster, x
	}
	if x, ok := first(func(x PeerRejection) bool { return x.Trusted && !x.NeverParticipated }); ok {
		return withholdVote, x
	}
	return remainMember, PeerRejection{}
}
