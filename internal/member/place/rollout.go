package place

import (
	"fmt"
	"slices"
	"time"
)

// This file is the contract with an orchestrator, which sees only readiness, exit codes and time. It stops the next
// replica as soon as a new one is ready, and deletes a replica once that has ended.

// Gate keeps a replica that has just joined from being ready.
type Gate uint8

const (
	NoGate     Gate = iota
	GateClosed      // it has not been ready since it joined
	GatePassed      // it has been ready
)

// LongestTrial is how long a new replica waits for its first comparison. A rollout must also end if the store is large,
// and Kubernetes reports one as failed after 10 minutes without progress.
const LongestTrial = 5 * time.Minute

// TrialExpired reports whether a new replica has waited that long. The time counts from when it has caught up in this
// start, or from when its state became a copy if that is known and earlier, so that restarts do not prolong it.
func TrialExpired(now, caughtUp, copied time.Time) bool {
	return now.Sub(caughtUp) >= LongestTrial || !copied.IsZero() && now.Sub(copied) >= LongestTrial
}

// Holds returns why the next replica must not be stopped on the word of the new member id, or "". It may be if that
// member votes. Otherwise the member must be able to take a vote, and no other vote may be waiting for it.
func Holds(t Table, want int, id string) string {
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
		return Missing(t)
	}
	return ""
}

// LeaderWord is what a new member that does not lead has learned about Holds by asking.
type LeaderWord struct {
	Answered bool
	Judged   bool   // the answer has the result of Holds
	Holds    string // that result
	Judges   bool   // the leader's release sends the result as long as it leads
}

// FollowerHolds is Holds for such a member. asked are the members that it has asked. fresh is true if it has registered too
// recently for a leader of format 3 to have filled a vacancy.
func FollowerHolds(w LeaderWord, asked Table, votes, fresh bool) string {
	switch missing := Missing(asked); {
	case w.Holds != "":
		return w.Holds
	case !w.Answered:
		return "the leader does not answer"
	case missing != "" && !votes:
		return missing
	case w.Judged:
	case w.Judges:
		return "the leader is changing"
	case !votes && fresh:
		return "it has only just caught up"
	}
	return ""
}

// Missing names a voter that does not answer, stores no entries or is stopping, or returns "".
func Missing(t Table) string {
	for _, r := range t.voters() {
		if r.Stopping {
			return "the voter " + r.ID + " is stopping"
		}
		if r.Failing || r.Gone {
			return "the voter " + r.ID + " does not answer"
		}
		if r.Full {
			return "the voter " + r.ID + " has no room for entries"
		}
	}
	return ""
}

// HasQuorum reports whether a majority of the voters is running.
func (t Table) HasQuorum() bool {
	return len(t.only(func(r Row) bool { return r.Voter && !r.Gone })) > len(t.voters())/2
}

// Duty is why a stopping member keeps running.
type Duty uint8

const (
	NoDuty        Duty = iota
	AwaitDemotion      // its successor votes already
	AwaitSpare         // a spare runs that can take its vote, now or once it has caught up
	KeepQuorum         // a member that is not stopping would be left without a quorum
)

func (d Duty) String() string {
	return [...]string{"it may go", "it has not been demoted yet", "no spare has taken over its vote, although one is running",
		"no successor has taken over its vote, so the members that remain have no quorum"}[d]
}

// DutyOf returns why the stopping member id should keep running. diskless is true if it will not come back with its
// disk. Members that survive it would then wait for ever, and keep new replicas from restoring the archive.
func DutyOf(t Table, want int, id string, diskless bool) Duty {
	voters := t.voters()
	stays := func(r Row) bool { return r.ID != id && !r.Stopping && !r.Gone }
	_, votes := voters.find(id)
	switch answering := t.only(func(r Row) bool { return stays(r) && !r.Failing }); {
	case !votes || want == 0:
	case len(voters) > want:
		return AwaitDemotion
	case slices.ContainsFunc(t, func(r Row) bool { return r.Spare && r.Fit && stays(r) }):
		return AwaitSpare
	case diskless && len(answering) > 0 && len(answering.only(func(r Row) bool { return r.Voter && !r.Full })) <= len(voters)/2:
		return KeepQuorum
	}
	return NoDuty
}

// awaitElections is how many of its attempts a stopping member spends on waiting for a leader.
const awaitElections = 3

// Farewell counts a stopping member's failed attempts to get the leader's permission.
type Farewell struct {
	Held       bool // a leader has told it to wait
	leaderless int  // attempts in a row without a leader
}

// Retries notes an attempt, and reports whether another is worthwhile. told is true if the leader has answered with a
// Duty, led if the cluster still works, and mayElect if a majority of the voters may be running.
func (f *Farewell) Retries(told, led, mayElect bool) bool {
	if told || led {
		f.Held, f.leaderless = f.Held || told, 0
		return true
	}
	f.leaderless++
	return mayElect && f.leaderless <= awaitElections
}
