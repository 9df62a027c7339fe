// Package election decides which member stands for election, and when. It does no I/O and reads no
// clock: package consensus fills in a [Timing], whose methods each answer one question.
//
// An election begins in one of three ways:
//   - The leader is silent. Its followers give it up after a timeout, and ask each other for
//     pre-votes. If two ask at the same time, a fixed order lets one go first. Otherwise both would
//     pass, and split the vote.
//   - The leader is gone, which allows a fast failover: its machine refuses connections, or it has started again. The followers
//     compare their logs, and campaign in the order of their ranks, without a timeout or a
//     pre-vote. If that election fails, they rank again.
//   - The only voter starts.
//
// Invariant: an answer only moves the start of an election, or refuses a pre-vote. Neither can
// affect raft's safety.
package election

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

// Member is the state of a member on which its timers depend.
type Member struct {
	Role      Role
	Abstains  bool // it may not vote
	SoleVoter bool
}

// Timers are raft's HeartbeatTimeout and ElectionTimeout.
type Timers struct{ Heartbeat, Election time.Duration }

// Endless is a timeout that never ends, and that raft can still double.
const Endless = 100 * 365 * 24 * time.Hour

// voteSyncs is how many syncs a candidate may make before it has asked all voters.
const voteSyncs = 5

// Timing has the settings and measurements from which all waits of an election follow.
type Timing struct {
	ElectionTimeout, HeartbeatInterval time.Duration // from the configuration
	Alone                              bool          // the store has no network

	Allowance  time.Duration // how much longer than usual a peer may take, because the process is busy
	Sync       time.Duration // how long a write to the log will probably take
	LeaderGone bool          // the leader has refused a connection, or has answered that it no longer leads
}

// Idle returns the timing that would hold if the process were not busy.
func (t Timing) Idle() Timing {
	t.Allowance = 0
	return t
}

// Usual returns the timers with which raft starts.
func (t Timing) Usual() Timers {
	if t.Alone {
		return Timers{time.Second, time.Second} // raft's leader wakes up once per timeout, even without peers
	}
	// raft's leader waits at least a tenth of the heartbeat timeout between heartbeats.
	return Timers{10 * t.HeartbeatInterval, t.ElectionTimeout}
}

// Silence returns the time without a heartbeat after which a follower may give up its leader.
func (t Timing) Silence() time.Duration {
	if t.LeaderGone { // raft's own election would disturb the one for the fast failover
		return t.Usual().Heartbeat + busy.VoteTrips*t.Allowance
	}
	return t.Usual().Heartbeat + t.Allowance/2 // a heartbeat travels only one way
}

// GiveUp returns the time without a heartbeat after which a follower must give up its leader.
// chance is a random number from 0 up to 1.
func (t Timing) GiveUp(chance float64) time.Duration {
	return t.Silence() + time.Duration(chance*float64(t.Usual().Heartbeat)/4)
}

// CampaignTime returns the least time after which a candidate starts over.
func (t Timing) CampaignTime() time.Duration {
	return t.Usual().Election + busy.VoteTrips*t.Allowance
}

// Timers returns the timers that raft should have. current are those that it has.
//
// It stops them for a sole voter that may not vote. Each campaign would raise its term, and raft
// makes the real leader step down once for each term that a member is ahead. A member that has had
// no leader since its start still campaigns once.
func (t Timing) Timers(m Member, current Timers) Timers {
	next := Timers{t.Silence(), t.CampaignTime()}
	switch {
	case m.Abstains && m.SoleVoter:
		next.Heartbeat = Endless
	case m.Role == Leader: // a longer heartbeat timeout would make its heartbeats rarer; the other one limits a transfer
		next = Timers{t.Usual().Heartbeat, t.allow(1)}
	case m.Role == Candidate && next.Heartbeat > t.Usual().Heartbeat && current.Heartbeat != Endless:
		next.Heartbeat = max(next.Heartbeat, current.Heartbeat) // each shorter one would start its timer over
	}
	next.Election = max(next.Election, next.Heartbeat) // raft demands that
	return next
}

// Start returns how long the only voter waits after its start. If its log has at most the first
// configuration, it may be an initial member that has lost its disk, so it gives the cluster's
// leader time to reach it.
func (t Timing) Start(lastIndex uint64) time.Duration {
	switch {
	case t.Alone:
		return 0
	case lastIndex <= 1:
		return min(t.ElectionTimeout, 2*time.Second)
	}
	return 50 * time.Millisecond
}

// allow returns a multiple of the election timeout, and the allowance.
func (t Timing) allow(m timeouts.Multiple) time.Duration {
	return m.Of(t.ElectionTimeout) + t.Allowance
}
