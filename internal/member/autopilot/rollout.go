package autopilot

import (
	"fmt"
	"slices"
	"time"
)

// This file makes rolling updates safe under an orchestrator such as Kubernetes, which sees only
// readiness, exit codes and time. The orchestrator stops the next replica as soon as a new one is
// ready, and deletes a replica once it has exited.

// ReadinessGate is the state of the check that keeps a newly joined replica from reporting itself
// as ready too early.
type ReadinessGate uint8

const (
	NoGate     ReadinessGate = iota
	GateClosed               // the replica has not been ready since it joined
	GatePassed               // the replica has been ready, so the check no longer applies
)

// FirstCheckTimeout is how long the readiness of a new replica waits for its first consistency
// check against another member. A rollout must finish even if the store is large, and Kubernetes
// reports it as failed after 10 minutes without progress.
const FirstCheckTimeout = 5 * time.Minute

// FirstCheckTimedOut reports whether a new replica has waited FirstCheckTimeout for its first
// consistency check. The time counts from caughtUp, when the replica caught up after this start. It
// counts from copied, when the replica received a snapshot, if that is known and earlier, so that
// restarts do not prolong the wait.
func FirstCheckTimedOut(now, caughtUp, copied time.Time) bool {
	return now.Sub(caughtUp) >= FirstCheckTimeout || (!copied.IsZero() && now.Sub(copied) >= FirstCheckTimeout)
}

// WhyNotReady returns why the new member id must not report itself as ready, or "" if the
// orchestrator may stop the next replica. A member is ready if it votes and no handover of a vote
// is in progress. A spare is ready if it could be promoted, and no voter is missing. want is the
// desired number of voters.
func WhyNotReady(t Table, want int, id string) string {
	member, listed := t.find(id)
	switch voters := t.voters(); {
	case !listed:
		return "the leader does not list it"
	case want == 0:
	case len(voters) > want:
		return "a vote is being handed over"
	case !member.Spare:
	case member.Unready != "":
		return "it cannot take a vote yet: " + member.Unready
	case len(voters) < want:
		return fmt.Sprintf("only %d of %d members vote", len(voters), want)
	default:
		return UnavailableVoter(t)
	}
	return ""
}

// LeaderReadinessReply is what a new follower has learned by asking the leader whether it may
// report itself as ready.
type LeaderReadinessReply struct {
	Answered    bool
	HasResult   bool   // the reply includes the leader's result of the function WhyNotReady
	WhyNotReady string // the leader's reason why the member is not ready, or ""
}

// WhyFollowerNotReady is WhyNotReady for a member that does not lead, and so must ask others. asked
// describes the members that it has asked.
func WhyFollowerNotReady(w LeaderReadinessReply, asked Table, votes bool) string {
	switch missing := UnavailableVoter(asked); {
	case w.WhyNotReady != "":
		return w.WhyNotReady
	case !w.Answered:
		return "the leader does not answer"
	case missing != "" && !votes:
		return missing
	case !w.HasResult:
		return "the leader is changing"
	}
	return ""
}

// UnavailableVoter describes a voter that does not answer, has a full disk or is stopping. It
// returns "" if there is none.
func UnavailableVoter(t Table) string {
	for _, r := range t.voters() {
		if r.Stopping {
			return "the voter " + r.ID + " is stopping"
		}
		if r.Failing || r.Gone {
			return "the voter " + r.ID + " does not answer"
		}
		if r.DiskFull {
			return "the voter " + r.ID + " has no space for entries"
		}
	}
	return ""
}

// HasQuorum reports whether a majority of the voters is running.
func (t Table) HasQuorum() bool {
	return len(t.filter(func(r Row) bool { return r.Voter && !r.Gone })) > len(t.voters())/2
}

// ShutdownDelay is a reason why a member that is shutting down must keep running for now.
type ShutdownDelay uint8

const (
	NoDelay       ShutdownDelay = iota
	AwaitDemotion               // its replacement is already a voter, but it has not been demoted yet
	AwaitSpare                  // a running spare can replace it, now or once that spare has caught up
	KeepQuorum                  // without it, the members that keep running would have no quorum
)

func (d ShutdownDelay) String() string {
	return [...]string{"it may go", "it has not been demoted yet", "no spare has taken over its vote, although one is running",
		"no successor has taken over its vote, so the members that remain are too few to serve calls"}[d]
}

// ShutdownDelayOf returns why the stopping member id should keep running, or NoDelay. diskless is
// true if the member will not come back with its data. Surviving members without a quorum would
// then wait forever, and would keep new replicas from restoring the archive.
//
// Members with disks do come back, so keeping the quorum would only slow down a stop of all of
// them.
func ShutdownDelayOf(t Table, want int, id string, diskless bool) ShutdownDelay {
	voters := t.voters()
	stays := func(r Row) bool { return r.ID != id && !r.Stopping && !r.Gone }
	_, votes := voters.find(id)
	answering := t.filter(func(r Row) bool { return stays(r) && !r.Failing })
	survives := len(answering) > 0 || slices.ContainsFunc(t, func(r Row) bool { return r.Expected })
	switch {
	case !votes || want == 0:
	case len(voters) > want:
		return AwaitDemotion
	case slices.ContainsFunc(t, func(r Row) bool { return r.Spare && r.Healthy && stays(r) }):
		return AwaitSpare
	case diskless && survives && len(answering.filter(func(r Row) bool { return r.Voter && !r.DiskFull && !r.Unproven })) <= len(voters)/2:
		return KeepQuorum
	}
	return NoDelay
}

// maxLeaderlessAttempts is how often in a row a stopping member retries its request to leave while
// the cluster has no leader.
const maxLeaderlessAttempts = 3

// LeaveAttempts tracks a stopping member's unsuccessful requests for the leader's permission to
// exit.
type LeaveAttempts struct {
	ToldToWait bool // a leader has told the member to wait
	leaderless int  // attempts in a row without a leader
}

// ShouldRetry records an unsuccessful request, and reports whether another is worthwhile.
// toldToWait is true if the leader has answered with a ShutdownDelay, hasLeader if the cluster
// still works, and mayElect if a majority of the voters may be running.
func (f *LeaveAttempts) ShouldRetry(toldToWait, hasLeader, mayElect bool) bool {
	if toldToWait || hasLeader {
		f.ToldToWait, f.leaderless = f.ToldToWait || toldToWait, 0
		return true
	}
	f.leaderless++
	return mayElect && f.leaderless <= maxLeaderlessAttempts
}
