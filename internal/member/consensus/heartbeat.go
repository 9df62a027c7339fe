package consensus

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/busy"
)

// This file keeps a busy leader in office. raft sends a heartbeat only after the answer to the one
// before, and steps down if answers are a lease apart. That lease cannot be changed while raft
// runs.
//
// A busy leader that hears nothing still steps down, after the allowance and one election timeout.
// An idle leader with slow followers does so after one and a half timeouts.

// contacts records the latest real answer of each other member.
type contacts struct {
	mu     sync.Mutex // guards the fields below
	term   uint64
	newest map[raft.ServerID]contact
}

type contact struct {
	asked   time.Time
	took    time.Duration // until the answer, if that was slow; otherwise 0
	follows bool          // the member has answered, and takes this one for the leader of the term
	vote    bool          // the request was for its vote

	slowSince time.Time // when the first of an unbroken series of slow answers arrived; set by note
}

// slowAnswer returns took if it is between half a lease and a whole one, and otherwise 0. raft's
// pause before each heartbeat can make such answers seem more than a lease apart.
func slowAnswer(took, lease time.Duration) time.Duration {
	if took < lease/2 || took >= lease {
		return 0
	}
	return took
}

// note records the outcome of a request that this member has sent as the leader or candidate of
// term.
func (c *contacts) note(id raft.ServerID, term uint64, outcome contact) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term > c.term || c.newest == nil {
		c.term, c.newest = term, map[raft.ServerID]contact{}
	}
	if term != c.term || outcome.asked.Before(c.newest[id].asked) {
		return
	}
	if outcome.follows && outcome.took > 0 {
		outcome.slowSince = cmp.Or(c.newest[id].slowSince, outcome.asked.Add(outcome.took))
	}
	c.newest[id] = outcome
}

// within reports whether the member has accepted a request of term that is less than d old, and no
// later one has failed. A vote may be older, because it must last until the answer to the first
// heartbeat.
func (c *contacts) within(d time.Duration, id raft.ServerID, term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newest[id].vote {
		d *= busy.VoteTrips + 1
	}
	return term == c.term && c.newest[id].follows && time.Since(c.newest[id].asked) < d
}

// slow reports whether the member's latest answer in term was slow, and is less than d old. The
// request must have been sent after another slow answer, because a single pause of the network also
// delays all requests that are under way.
func (c *contacts) slow(d time.Duration, id raft.ServerID, term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.newest[id]
	return term == c.term && !last.slowSince.IsZero() && !last.asked.Before(last.slowSince) && time.Since(last.asked)-last.took < d
}

// heartbeat sends a heartbeat, unless the follower has just accepted a probe. That saves a third of
// the CPU time of an idle cluster. If this process is busy or the follower is slow, it reports
// success before the answer, provided that there is a recent one to an earlier request.
//
// Invariant: only raft's lease sees these successes. A heartbeat commits nothing, the observer
// learns only real outcomes, and reads do not use raft's VerifyLeader.
func (t *watchedTransport) heartbeat(id raft.ServerID, to raft.ServerAddress, req raft.AppendEntriesRequest) (raft.AppendEntriesResponse, error) {
	presumed := raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: req.Term, Success: true}
	if t.probed(id, req.Term) {
		return presumed, nil
	}
	var resp raft.AppendEntriesResponse
	done := make(chan error, 1)
	go func() { // ends with the transport
		err := t.send(id, to, &req, &resp)
		if err != nil {
			t.node.distances.lost(string(id))
		}
		done <- err
	}()
	for !t.onlyLate(id, req.Term) {
		select {
		case err := <-done:
			return resp, err
		case <-time.After(t.node.cfg.HeartbeatInterval): // a peak may have begun
		}
	}
	return presumed, nil
}

// onlyLate reports whether this process is busy enough, or the follower slow enough, to explain the
// time since the follower's last answer. raft's lease begins after that.
func (t *watchedTransport) onlyLate(id raft.ServerID, term uint64) bool {
	return t.contacts.within(t.node.cfg.Busy.Allowance(), id, term) || t.contacts.slow(t.node.lease/2, id, term)
}
