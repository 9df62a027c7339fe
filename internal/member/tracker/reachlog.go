package tracker

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
)

const (
	// warnEvery is the least time between two warnings about a peer whose requests fail now and
	// then.
	warnEvery = 10 * time.Second
	// startTime is how long a peer may take to start, or to restart after a Shutdown, before it
	// gets a warning.
	startTime = time.Minute
	// maxSurprises is how many short, unannounced absences within startTime get no warning.
	maxSurprises = 3
)

// NoVote begins the error with which a member refuses a vote before it has caught up. A candidate
// gets that error only as text.
const NoVote = "no vote from"

func isNoVote(err error) bool { return strings.Contains(err.Error(), NoVote) }

// reachLog is what the log has said about whether a peer can be reached.
type reachLog struct {
	// absence is when the present absence has begun, and excused is until when it gets no warning.
	// Both are zero once the peer has answered.
	absence, excused time.Time
	// surprises counts the unannounced absences since firstSurprise.
	surprises     int
	firstSurprise time.Time

	warned   bool // the log says that the peer is unreachable
	warnedAt time.Time
}

// logReach logs a change in whether a peer can be reached. An absent peer gets a warning once its
// excuse has run out, and any other failure gets a warning immediately.
func (n *Table) logReach(id string, x *Peer) {
	l, now := &x.logged, time.Now()
	switch {
	case x.Err == nil:
		if l.warned || !l.absence.IsZero() {
			n.log.Info("peer reachable again", "peer", id)
		}
		l.warned = false
		l.absence = time.Time{}
		l.excused = time.Time{}
		return
	case l.warned:
		return
	}
	absent := isAbsence(x.Err)
	// A follower may not call a peer between two of its restarts. A call from that peer shows that
	// the earlier absence has ended.
	if absent && (l.absence.IsZero() || (x.Stopping && x.Called.After(l.absence))) {
		l.absence, l.excused = now, now.Add(n.excuse(x))
		if l.excused.After(now) {
			n.log.Info("waiting for a peer", "peer", id, "why", dial.PlainCause(x.Err))
		}
	}
	if (!absent || !now.Before(l.excused)) && now.Sub(l.warnedAt) >= warnEvery {
		l.warned, l.warnedAt = true, now
		n.log.Warn("peer unreachable", "peer", id, "error", dial.PlainCause(x.Err))
	}
}

// excuse returns how long a new absence may last without a warning. A peer that has announced its
// stop, or has never answered, is in a rollout or a first start. Any other peer gets a moment,
// because its announcement may not have reached this member, unless it keeps failing.
func (n *Table) excuse(x *Peer) time.Duration {
	if x.Stopping || x.Contact.IsZero() {
		return startTime
	}
	l := &x.logged
	if time.Since(l.firstSurprise) > startTime {
		l.surprises, l.firstSurprise = 0, time.Now()
	}
	l.surprises++
	if l.surprises > maxSurprises {
		return 0
	}
	return 2 * n.timeout
}

// isAbsence reports whether err is what a peer causes that is not running, or not ready. A refusal,
// such as that of a wrong secret, is not.
func isAbsence(err error) bool {
	if kind := dial.ReasonOf(err).Kind; kind != dial.Other && kind != dial.NoAnswer && kind != dial.Closed {
		return false
	}
	cause := wire.FromStatus(err)
	return isNoVote(err) || errors.Is(cause, kv.ErrNoLeader) || errors.Is(cause, kv.ErrClosed) || errors.Is(cause, context.DeadlineExceeded)
}

// isStarting reports whether err is the answer of a peer that runs, but has not joined, or may not
// vote yet. A failed connection also decodes to ErrNoLeader, but is no answer.
func isStarting(err error) bool {
	cause := wire.FromStatus(err)
	return isNoVote(err) || (wire.Answered(cause) && errors.Is(cause, kv.ErrNoLeader))
}
