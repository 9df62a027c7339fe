package consensus

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/election"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/transport"
)

// preVotes keeps two members from passing the pre-vote for one term. raft grants any number of
// pre-votes, also while it asks for them itself. In a busy process, both followers would pass and
// split the vote. election.Contest decides.
type preVotes struct {
	node *Node

	mu       sync.Mutex // guards the fields below
	term     uint64     // the latest one for which this member has asked, or has been asked
	began    time.Time  // when it could first have granted a pre-vote for term; zero before that
	backed   *transport.FailoverReport
	backedAt time.Time
	granted  bool           // another member has granted this one a pre-vote
	asking   map[string]int // this member's requests that are on their way, by the receiver's ID
	retry    chan struct{}  // closed and replaced when those requests should be repeated at once
}

// contestGraces is after how many grace periods a contest is forgotten, so that a later one for the
// same term has its own.
const contestGraces = 3

// contestLocked returns the contest for term, which is empty if that term is over. candidate is nil
// unless it asks for a pre-vote.
func (v *preVotes) contestLocked(term uint64, candidate *transport.FailoverReport) election.Contest {
	n := v.node
	if term < v.term {
		return election.Contest{}
	}
	forgotten := !v.began.IsZero() && time.Since(v.began) > contestGraces*n.timing().Grace()
	if term > v.term || forgotten {
		v.term = term
		v.began = time.Time{}
		v.backed = nil
		v.granted = false
	}
	c := election.Contest{Age: time.Since(v.began), Backed: v.backed, BackedFor: time.Since(v.backedAt), Candidate: candidate}
	if candidate != nil {
		if v.began.IsZero() {
			v.began, c.Age = time.Now(), 0
		}
		end, campaigns := n.log.end(), n.Raft().State() == raft.Candidate
		c.Own = transport.FailoverReport{ID: n.cfg.ID, LogTerm: end.Term, LogIndex: end.Index}
		c.Overlaps = campaigns && (v.asking[candidate.ID] > 0 || v.granted)
		c.Standing = campaigns && n.Raft().CurrentTerm() == term
	}
	return c
}

// supports reports whether a pre-vote that raft has granted may be sent.
func (v *preVotes) supports(candidate transport.FailoverReport) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	objection := v.node.timing().Objection(v.contestLocked(candidate.Term, &candidate))
	if objection == election.ErrSelfFirst { // the candidate has given up its leader, so it would grant a request
		close(v.retry)
		v.retry = make(chan struct{})
	}
	if objection == nil && candidate.Term == v.term {
		v.backed, v.backedAt = &candidate, time.Now()
	}
	return objection == nil
}

// ask calls send, unless this member holds back its campaign. It returns whether the pre-vote
// counts, and a channel that is closed if it is worth asking again at once.
func (v *preVotes) ask(id string, term uint64, send func() (granted bool)) (granted bool, retry <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	retry = v.retry
	if v.node.timing().Yields(v.contestLocked(term, nil)) {
		return false, retry
	}
	v.asking[id]++
	v.mu.Unlock()
	granted = send()
	v.mu.Lock()
	v.asking[id]--
	if v.asking[id] == 0 {
		delete(v.asking, id)
	}
	granted = granted && !v.node.timing().Yields(v.contestLocked(term, nil))
	v.granted = v.granted || (granted && term == v.term)
	return granted, retry
}

// RequestPreVote repeats a refused pre-vote for as long as this member is a candidate, because the
// other member may not have noticed yet that the leader is gone. raft itself would wait one to two
// election timeouts before trying again.
func (t *watchedTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	n := t.node
	err := n.voter.MayVote()
	if err != nil {
		return err
	}
	n.prepare(string(id))
	stands := func() bool { return n.Raft().State() == raft.Candidate && n.Raft().CurrentTerm()+1 == req.Term }
	// Do not ask more often than this, because the other member logs every refusal.
	for began, pause := time.Now(), timeouts.PollWaiting.Of(n.timeout()); ; pause = timeouts.PollPeer.Of(n.timeout()) {
		granted, retry := n.preVotes.ask(string(id), req.Term, func() bool {
			err = t.Peers.RequestPreVote(id, to, req, resp)
			t.note(id, err)
			return err == nil && resp.Granted
		})
		resp.Granted = granted
		if err != nil || granted || resp.Term > req.Term || !stands() || time.Since(began) > n.timing().CampaignTime() {
			return err
		}
		wait.Pause(n.cfg.Ctx, retry, pause/2+rand.N(pause))
		if n.cfg.Ctx.Err() != nil {
			return raft.ErrTransportShutdown
		}
	}
}
