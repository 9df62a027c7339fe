package tracker

import (
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
)

// progress is how well a follower keeps up with this leader. Only a leader knows it. The lag is a
// time, because a number of entries means something else at each rate of writes.
type progress struct {
	Matched  uint64    // the index of the newest entry that it is known to have
	Followed time.Time // when it last accepted an append, or this member began to lead
	current  time.Time // it has all that the leader had then
	// The leader's log ended at target at the time aimed.
	target uint64
	aimed  time.Time
	// caughtUp is since when it has kept up without a break, or zero. steady is when that had last
	// lasted timeouts.Steady.
	caughtUp, steady time.Time
	// Full is true if it has refused the latest append or snapshot for lack of space.
	Full bool
}

// advance notes that the follower has the log up to index matched, and the leader up to last.
func (p *progress) advance(matched, last uint64, now time.Time, timeout time.Duration) {
	if !p.KeepsUp(now, timeout) {
		p.caughtUp = time.Time{}
	}
	p.Matched = max(p.Matched, matched)
	p.Followed = now
	p.Full = false
	if p.Matched >= p.target {
		p.current = p.aimed
		p.target = last
		p.aimed = now
	}
	if p.Matched >= last {
		p.current = now
	}
	if p.caughtUp.IsZero() && now.Sub(p.current) <= timeouts.MaxLag.Of(timeout) {
		p.caughtUp = now
	}
	if p.KeepsUp(now, timeout) && now.Sub(p.caughtUp) >= timeouts.Steady.Of(timeout) {
		p.steady = now
	}
}

// interrupt notes that a request has failed. The follower must then reach the leader's present log
// again.
func (p *progress) interrupt() {
	*p = progress{Matched: p.Matched, Followed: p.Followed, steady: p.steady}
}
