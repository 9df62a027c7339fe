package election

import (
	"cmp"
	"errors"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/transport"
)

// The objections to a request for a pre-vote. Each lasts only for a while, because the candidate
// may have the only complete log.
var (
	ErrReplaced    = errors.New("the candidate did not work properly as the leader, so the others campaign first")
	ErrDoubted     = errors.New("large messages to or from the candidate do not arrive, so the others campaign first")
	ErrUnreachable = errors.New("the candidate was replaced as the leader and still refuses connections, so the others campaign first")
	ErrSelfFirst   = errors.New("this member campaigns for the same term, and goes first")
	ErrOtherFirst  = errors.New("this member supports another candidate for the same term, which goes first")
)

// Asker is what speaks against a member that asks for a pre-vote.
type Asker struct {
	Leaderless  time.Duration     // how long this member has not heard from a leader
	Replaced    timeouts.Multiple // its delay for having been replaced as the leader, or 0
	Doubted     bool              // large messages to or from it are lost
	Unreachable bool              // it was the leader until it refused connections, and still refuses them
}

// Distrust returns why the asker gets no pre-vote, or nil.
func (t Timing) Distrust(a Asker) error {
	switch recent := a.Leaderless < t.allow(timeouts.CampaignDelay); {
	case a.Replaced > 0 && a.Leaderless < t.allow(a.Replaced):
		return ErrReplaced
	case a.Doubted && recent:
		return ErrDoubted
	case a.Unreachable && recent:
		return ErrUnreachable
	}
	return nil
}

// Contest describes the requests for pre-votes in one term. Whoever asks first gets this member's
// support, and the member holds back its own campaign. The fixed order decides between requests
// that overlap.
type Contest struct {
	Age       time.Duration             // since this member could first have granted a pre-vote
	Backed    *transport.FailoverReport // the other member that it supports, or nil
	BackedFor time.Duration             // since it has last granted that one a pre-vote

	// These describe a request that raft would grant. Candidate is nil if there is none.
	Candidate *transport.FailoverReport
	Own       transport.FailoverReport
	Overlaps  bool // this member is asking the candidate too, or has got a pre-vote from another
	Standing  bool // this member has passed the pre-vote, and asks for votes
}

// Grace returns how long pre-votes may be withheld to break a tie.
func (t Timing) Grace() time.Duration {
	return timeouts.TieBreak.Of(t.ElectionTimeout) + busy.VoteTrips*t.Allowance + voteSyncs*t.Sync
}

// Yields reports whether the member holds back its own requests for pre-votes.
func (t Timing) Yields(c Contest) bool { return c.Backed != nil && c.Age < t.Grace() }

// Objection returns why the contest's candidate gets no pre-vote, or nil.
//
// A member stays with the candidate that it supports for a while. That candidate keeps its
// pre-vote, so among five voters, a second one could pass beside it.
func (t Timing) Objection(c Contest) error {
	// In a busy process, most requests overlap, and only the fixed order keeps the voters from
	// blocking each other.
	hold := timeouts.NextCandidate.Of(t.ElectionTimeout) - t.Allowance
	switch {
	case c.Candidate == nil, c.Age >= t.Grace():
	case c.Standing, c.Overlaps && c.Backed == nil && winsTie(c.Own, *c.Candidate):
		return ErrSelfFirst
	case c.Backed != nil && c.Backed.ID != c.Candidate.ID && (c.BackedFor < hold || winsTie(*c.Backed, *c.Candidate)):
		return ErrOtherFirst
	}
	return nil
}

// winsTie is the fixed order of a contest: the longest log, and then the highest ID. raft goes
// through the voters in the order of the configuration, and stores its own vote when it reaches
// itself. So a late one overlaps that with its requests.
func winsTie(a, b transport.FailoverReport) bool {
	return cmp.Or(compareLogs(a, b), cmp.Compare(a.ID, b.ID)) > 0
}
