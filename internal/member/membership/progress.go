package membership

import (
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// This file judges a peer by its answers, with pure functions.

// progress is how well a follower keeps up with this leader. Its lag is a time, because a number of entries means
// something else at each rate of writes.
type progress struct {
	matched  uint64    // the index of the newest entry that it is known to have
	followed time.Time // when it last accepted an append
	current  time.Time // it has all that the leader had then
	// The leader's log ended at target at the time aimed.
	target uint64
	aimed  time.Time
	// caughtUp is since when it has kept up without a break, or zero. steady is when that had last lasted timeouts.Steady.
	caughtUp, steady time.Time
	// full is true if it has refused the latest append or snapshot for lack of space.
	full bool
}

// advance notes that the follower has the log up to index matched, and the leader up to last.
func (p *progress) advance(matched, last uint64, now time.Time, timeout time.Duration) {
	if !p.keepsUp(now, timeout) {
		p.caughtUp = time.Time{}
	}
	p.matched, p.followed, p.full = max(p.matched, matched), now, false
	if p.matched >= p.target {
		p.current, p.target, p.aimed = p.aimed, last, now
	}
	if p.matched >= last {
		p.current = now
	}
	if p.caughtUp.IsZero() && now.Sub(p.current) <= timeouts.MaxLag.Of(timeout) {
		p.caughtUp = now
	}
	if p.keepsUp(now, timeout) && now.Sub(p.caughtUp) >= timeouts.Steady.Of(timeout) {
		p.steady = now
	}
}

// interrupt notes that a request has failed. The follower must then reach the leader's present log again.
func (p *progress) interrupt() {
	*p = progress{matched: p.matched, followed: p.followed, steady: p.steady}
}

func (p *progress) keepsUp(now time.Time, timeout time.Duration) bool {
	return !p.caughtUp.IsZero() && now.Sub(p.current) <= timeouts.MaxLag.Of(timeout)
}

// lacks returns why a peer cannot become a voter yet, or "" if it can. A voter must be responding, must have registered
// its directory, must have kept up for a while, and must be fit. last is the leader's last index.
func (p peerState) lacks(registered bool, last uint64, now time.Time, timeout time.Duration) string {
	switch {
	case p.contact.IsZero() || p.err != nil && now.Sub(p.contact) > timeout:
		return fmt.Sprintf("it is unreachable: %v", p.err)
	case p.stopping:
		return "it is stopping"
	case p.full:
		return "it has no room for entries"
	case !registered:
		return "it has not registered yet"
	case !p.keepsUp(now, timeout):
		return fmt.Sprintf("it still lacks %d of %d log entries", last-min(p.matched, last), last)
	case now.Sub(p.caughtUp) < timeouts.Steady.Of(timeout):
		return "it has only just caught up"
	}
	if err := unfit(p.condition, condition.Grade.MayBePromoted); err != nil {
		return err.Error()
	}
	return ""
}

// silent reports whether a peer has not answered this leader for longer than limit. Without a limit, no peer is silent.
func (p peerState) silent(now time.Time, limit time.Duration) bool {
	return limit > 0 && now.Sub(p.contact) > limit && now.Sub(p.followed) > limit && now.Sub(p.listed) > limit
}

// unreached is like silent, but also counts the time before this member began to lead, if its requests failed then.
func (p peerState) unreached(now time.Time, limit time.Duration) bool {
	return p.silent(now, limit) || !p.failing.IsZero() && now.Sub(p.failing) > limit
}

// lags reports whether a peer has not kept up with this leader, for more than moments, for longer than limit.
func (p peerState) lags(now time.Time, limit time.Duration) bool {
	return now.Sub(p.steady) > limit && now.Sub(p.listed) > limit
}
