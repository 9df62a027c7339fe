package election

import (
	"cmp"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/transport"
)

// Reports is what the followers of a leader that is gone have reported.
type Reports struct {
	Own      transport.FailoverReport
	Others   []transport.FailoverReport // of those that have answered or failed to
	Voters   int
	Missing  bool          // the first request to a follower is still on its way
	Exchange time.Duration // how long it took until a majority agreed
}

// step returns how long a candidate needs to reach all voters.
func (t Timing) step() time.Duration { return t.allow(timeouts.NextCandidate) + voteSyncs*t.Sync }

// RankAgain returns how long an election for a fast failover may take before the member regards it as
// lost.
func (t Timing) RankAgain() time.Duration { return 3 * t.step() }

// Delay reports whether the member campaigns for a fast failover, and how long it lets others go first
// after a majority has agreed. chance is a random number from 0 up to 1.
func (t Timing) Delay(v Reports, chance float64) (pause time.Duration, campaigns bool) {
	rank, ok := v.rank()
	if !ok {
		return 0, false
	}
	spread := 1 + chance/2 // in case two members have ranked different reports
	pause = time.Duration(float64(rank) * spread * float64(t.step()+2*v.Exchange))
	// A follower may go first if it has not answered, or if it is still in the previous term, where
	// its log can grow.
	if v.Missing || slices.ContainsFunc(v.Others, func(r transport.FailoverReport) bool { return r.Will >= transport.Reluctant && r.Term < v.Own.Term }) {
		pause += v.Exchange + timeouts.PollWaiting.Of(t.ElectionTimeout)
	}
	return pause, true
}

func compareLogs(a, b transport.FailoverReport) int {
	return cmp.Or(cmp.Compare(a.LogTerm, b.LogTerm), cmp.Compare(a.LogIndex, b.LogIndex))
}

// precedes is the order of the candidates for a fast failover: the longest log, then the most willing
// member, then the lowest ID.
func precedes(a, b transport.FailoverReport) bool {
	return cmp.Or(compareLogs(a, b), cmp.Compare(a.Will, b.Will), cmp.Compare(b.ID, a.ID)) > 0
}

// rank returns how many of the other followers campaign before this member. ok is false if it must
// not campaign on these reports: it needs a majority of the voters that find the leader gone, and
// whose logs allow them to vote for it.
func (v *Reports) rank() (rank int, ok bool) {
	own, votes := v.Own, 1
	for _, r := range v.Others {
		switch {
		case r.Term > own.Term:
			return 0, false
		case r.Term < own.Term:
			continue
		case r.Gone && compareLogs(r, own) <= 0:
			votes++
		}
		// One that has not found the leader gone may be about to.
		if r.Will >= transport.Reluctant && precedes(r, own) {
			rank++
		}
	}
	return rank, own.Gone && own.Will >= transport.Reluctant && votes > v.Voters/2
}
