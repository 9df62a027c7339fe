// Package campaign decides which member stands for election, and when. It does no I/O and reads no clock: package consensus
// describes a [Situation], calls [Decide], and carries out the part of the [Plan] that it has asked about.
//
// An election begins in one of three ways:
//   - The leader is silent. Its followers give it up after a timeout, and ask each other for pre-votes. If two ask at the same
//     time, a fixed order lets one go first. Otherwise both would pass, and split the vote.
//   - The leader is gone: its machine refuses connections, or it has started again. The followers compare their logs, and
//     campaign in the order of their ranks, without a timeout or a pre-vote. If that election fails, they rank again.
//   - The only voter starts.
//
// Invariant: a plan only moves the start of an election, or refuses a pre-vote. Neither can affect raft's safety.
package campaign

import (
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// Role is a member's role in raft.
type Role int

// The roles.
const (
	Follower Role = iota
	Candidate
	Leader
)

// Timers are raft's HeartbeatTimeout and ElectionTimeout.
type Timers struct{ Heartbeat, Election time.Duration }

// Endless is a timeout that never ends, and that raft can still double.
const Endless = 100 * 365 * 24 * time.Hour

// voteSyncs is how many syncs a candidate may make before it has asked all voters.
const voteSyncs = 5

// Situation is what a member knows.
type Situation struct {
	ElectionTimeout, HeartbeatInterval time.Duration // from the configuration
	Alone                              bool          // the store has no network

	Allowance time.Duration // how much longer than usual a peer may take, because the process is busy
	Sync      time.Duration // how long a write to the log will probably take
	Chance    float64       // a random number from 0 up to 1

	Role       Role
	Timers     Timers // that raft has at the moment
	SoleVoter  bool
	Abstains   bool // the member may not vote
	EmptyLog   bool // the log has at most the first configuration
	LeaderGone bool // the leader has refused a connection, or has answered that it no longer leads

	Vacancy *Vacancy // nil unless the member is comparing its log with those of the other followers
	Asker   *Asker   // nil unless another member asks for a pre-vote
	Contest *Contest // nil unless there are requests for pre-votes
}

// Plan is what a member does in a situation.
type Plan struct {
	Usual  Timers // for raft's start
	Timers Timers // for raft from now on

	Silence      time.Duration // without a heartbeat, after which a follower may give up its leader
	GiveUp       time.Duration // the same, after which it must
	CampaignTime time.Duration // after which a candidate starts over, at the earliest
	Start        time.Duration // how long the only voter waits after its start

	// Campaigns is true if the member campaigns for the vacancy. It does so Turn after a majority has agreed.
	Campaigns bool
	Turn      time.Duration
	// RankAgain is how long an election for a vacancy may take before the member regards it as lost.
	RankAgain time.Duration

	Objection error         // why the request for a pre-vote is refused, or nil
	Yields    bool          // the member holds back its own requests for pre-votes
	Grace     time.Duration // how long a contest may cause an objection, or make the member yield
}

// Decide returns the plan for a situation.
func Decide(s Situation) (p Plan) {
	// raft's leader waits at least a tenth of the heartbeat timeout between heartbeats.
	p.Usual = (Timers{10 * s.HeartbeatInterval, s.ElectionTimeout})
	if s.Alone {
		p.Usual = Timers{time.Second, time.Second} // raft's leader wakes up once per timeout, even without peers
	}
	p.Silence = p.Usual.Heartbeat + s.Allowance/2 // a heartbeat travels only one way
	if s.LeaderGone {                             // raft's own election would disturb the one for the vacancy
		p.Silence = p.Usual.Heartbeat + busy.VoteTrips*s.Allowance
	}
	p.GiveUp = p.Silence + time.Duration(s.Chance*float64(p.Usual.Heartbeat)/4)
	p.CampaignTime = p.Usual.Election + busy.VoteTrips*s.Allowance
	p.Timers = s.timers(&p)
	p.Start = s.start()

	step := s.allow(timeouts.NextCandidate) + voteSyncs*s.Sync
	p.RankAgain = 3 * step
	if s.Vacancy != nil {
		p.Turn, p.Campaigns = s.turn(step)
	}

	p.Grace = timeouts.TieBreak.Of(s.ElectionTimeout) + busy.VoteTrips*s.Allowance + voteSyncs*s.Sync
	if s.Contest != nil && s.Contest.Age < p.Grace {
		// In a busy process, most requests overlap, and only the fixed order keeps the voters from blocking each other.
		hold := timeouts.NextCandidate.Of(s.ElectionTimeout) - s.Allowance
		p.Objection, p.Yields = s.Contest.objection(hold), s.Contest.Backed != nil
	}
	if s.Asker != nil && p.Objection == nil {
		p.Objection = s.distrust()
	}
	return p
}

// allow returns a multiple of the election timeout, and the allowance.
func (s *Situation) allow(m timeouts.Multiple) time.Duration {
	return m.Of(s.ElectionTimeout) + s.Allowance
}

// timers adapts raft's timers to the member's role.
//
// It stops them for a sole voter that may not vote. Each campaign would raise its term, and raft makes the real leader step
// down once for each term that a member is ahead. A member that has had no leader since its start still campaigns once.
func (s *Situation) timers(p *Plan) Timers {
	t := Timers{p.Silence, p.CampaignTime}
	switch {
	case s.Abstains && s.SoleVoter:
		t.Heartbeat = Endless
	case s.Role == Leader: // a longer heartbeat timeout would make its heartbeats rarer; the other one limits a transfer
		t = Timers{p.Usual.Heartbeat, s.allow(1)}
	case s.Role == Candidate && t.Heartbeat > p.Usual.Heartbeat && s.Timers.Heartbeat != Endless:
		t.Heartbeat = max(t.Heartbeat, s.Timers.Heartbeat) // each shorter one would start its timer over
	}
	t.Election = max(t.Election, t.Heartbeat) // raft demands that
	return t
}

// start lets a sole voter with an empty log wait, because it may be a founding member that has lost its disk. The cluster's
// leader then has time to reach it.
func (s *Situation) start() time.Duration {
	switch {
	case s.Alone:
		return 0
	case s.EmptyLog:
		return min(s.ElectionTimeout, 2*time.Second)
	}
	return 50 * time.Millisecond
}
