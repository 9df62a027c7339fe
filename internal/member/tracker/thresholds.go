package tracker

import (
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// The thresholds differ on purpose. The verdict reports silence early, and a lag late. The
// membership moves a vote only after a long silence, and promotes only a peer without any lag.
// timeout is the election timeout, with the allowance of a busy process.

// FarBehindEntries is how many entries a member may lack before the verdict says that it is
// catching up.
const FarBehindEntries = 10_000

// FarBehind reports whether the peer lacks more than that. last is the leader's last index.
func (p Peer) FarBehind(last uint64) bool { return p.Matched > 0 && p.Matched+FarBehindEntries < last }

// Follows reports whether the verdict counts the peer as a follower. A new leader gives its
// followers time, except those to which its requests fail, such as its predecessor.
func (p Peer) Follows(now time.Time, timeout time.Duration) bool {
	return !p.failedBefore(now, timeout) && now.Sub(p.Followed) <= timeouts.SilentFollower.Of(timeout)
}

// Down reports whether the verdict names the peer as not answering the leader.
func (p Peer) Down(now time.Time, timeout time.Duration) bool {
	quiet := now.Sub(p.Contact) > timeouts.SilentFollower.Of(timeout)
	return !p.Follows(now, timeout) && (quiet || (!p.Full && p.failedBefore(now, timeout)))
}

// Up reports whether the peer has answered this leader, and is not down. While a new leader gives a
// peer time, the peer is neither up nor down.
func (p Peer) Up(now time.Time, timeout time.Duration) bool {
	return !p.Down(now, timeout) && (p.Matched > 0 || !p.Follows(now, timeout) || p.Contact.After(p.Followed))
}

// failedBefore reports whether this leader has only failed to reach the peer so far. A peer that is
// still starting has been reached, although it refuses the request.
func (p Peer) failedBefore(now time.Time, timeout time.Duration) bool {
	return p.Matched == 0 && p.Err != nil && !p.errIsOld && !isStarting(p.Err) && now.Sub(p.Contact) > timeout
}

// Restarts reports whether the peer has announced its stop, or has only just come back from it. In
// that time it can still be down from the stop.
func (p Peer) Restarts(now time.Time, timeout time.Duration) bool {
	return p.Stopping || now.Sub(p.returned) < timeouts.SilentFollower.Of(timeout)
}

// KeepsUp reports whether the peer has all that the leader had a moment ago. A successor must.
func (p *progress) KeepsUp(now time.Time, timeout time.Duration) bool {
	return !p.caughtUp.IsZero() && now.Sub(p.current) <= timeouts.MaxLag.Of(timeout)
}

// Lacks returns why a peer cannot become a voter yet, or "" if it can. A voter must be responding,
// must have registered its directory, must have kept up for a while, and must be fit. last is the
// leader's last index.
func (p Peer) Lacks(registered bool, last uint64, now time.Time, timeout time.Duration) string {
	switch {
	case p.Contact.IsZero() || (p.Err != nil && now.Sub(p.Contact) > timeout):
		return fmt.Sprintf("it is unreachable: %v", p.Err)
	case p.Stopping:
		return "it is stopping"
	case p.Full:
		return "it has no space for entries"
	case !registered:
		return "it has not registered yet"
	case !p.KeepsUp(now, timeout):
		return fmt.Sprintf("it still lacks %d of %d log entries", last-min(p.Matched, last), last)
	case now.Sub(p.caughtUp) < timeouts.Steady.Of(timeout):
		return "it has only just caught up"
	}
	if err := p.Condition.Require(condition.Grade.MayBePromoted); err != nil {
		return err.Error()
	}
	return ""
}

// Silent reports whether a peer has not answered this leader for longer than limit. Without a
// limit, no peer is silent.
func (p Peer) Silent(now time.Time, limit time.Duration) bool {
	return limit > 0 && now.Sub(p.Contact) > limit && now.Sub(p.Followed) > limit && now.Sub(p.listed) > limit
}

// Unreached is like Silent, but also counts the time before this member began to lead, if its
// requests failed then. So changes of the leader do not keep a dead spare. The leader must also
// have missed the peer for a while itself, so that a bad link that it had as a follower removes no
// member.
func (p Peer) Unreached(now time.Time, limit time.Duration) bool {
	return p.Silent(now, limit) || (!p.failing.IsZero() && now.Sub(p.failing) > limit)
}

// Lags reports whether a peer has not kept up with this leader, for more than moments, for longer
// than limit.
func (p Peer) Lags(now time.Time, limit time.Duration) bool {
	return now.Sub(p.steady) > limit && now.Sub(p.listed) > limit
}
