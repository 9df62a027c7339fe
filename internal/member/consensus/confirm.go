package consensus

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// confirmer confirms that this member is still the leader by asking the other voters. raft's
// VerifyLeader is not sufficient, because it also counts responses to requests sent before the
// call.
//
// A round asks all voters, and the fastest answers are enough. Asking only a quorum would save CPU
// time, but a single member may not get a processor for milliseconds.
type confirmer struct {
	node   *Node
	askers *wait.Pool
	alone  atomic.Bool // whether the latest round had only one voter; it keeps soleIndex cheap in a cluster

	mu sync.Mutex // guards the fields below
	// round counts the read batches. Each request records the current round, and the response
	// counts for all rounds up to that one.
	round uint64
	peers map[string]*confirmPeer
	acked chan struct{} // closed and replaced on each response
}

// confirmPeer limits the requests to a voter, so that a slow or dead peer does not cost one per
// round.
type confirmPeer struct {
	id     string
	ctx    context.Context // canceled when the peer is no longer a voter
	stop   context.CancelFunc
	addr   string // this and the fields below are guarded by confirmer.mu
	askers int    // goroutines in ask
	asked  uint64 // round of the latest request
	stamp  uint64 // round up to which the latest response counts
	term   uint64 // term in the latest response
	voter  bool   // whether the peer is a voter, according to its latest response
}

func (c *confirmer) init(node *Node) {
	c.node = node
	c.peers = make(map[string]*confirmPeer)
	c.acked = make(chan struct{})
	c.askers = wait.NewPool(node.cfg.Ctx)
}

// confirm waits until a quorum of voters has confirmed the leader's term. It returns that term, and
// the commit index at the time of the call.
func (c *confirmer) confirm(ctx context.Context) (index, term uint64, err error) {
	n := c.node
	if !n.Leading() {
		c.awaitFirstCommand(ctx)
	}
	voters, index, term, err := c.unconfirmed()
	if err != nil {
		return 0, 0, err
	}
	c.alone.Store(len(voters) == 1)
	round := c.begin(voters)
	timeout := time.NewTimer(n.timeout())
	defer timeout.Stop()
	for {
		acked, yes, stale := c.count(voters, round, term)
		switch {
		case stale:
			return 0, 0, fmt.Errorf("%w: term %d has ended", kv.ErrNoLeader, term)
		case yes > len(voters)/2:
			return index, term, nil
		}
		select {
		case <-acked:
		case <-timeout.C:
			return 0, 0, fmt.Errorf("%w: only %d of %d voters confirmed the leader of term %d", kv.ErrNoLeader, yes, len(voters), term)
		case <-ctx.Done():
			return 0, 0, kv.Ended(ctx)
		}
	}
}

// awaitFirstCommand waits until a new leader has applied a command of its term, or no longer leads.
func (c *confirmer) awaitFirstCommand(ctx context.Context) {
	n := c.node
	ctx, cancel := context.WithTimeout(ctx, n.timeout())
	defer cancel()
	leader, leadership := n.leader.current()
	for leader.Self {
		next := n.applied.known.Load() + 1
		if n.Leading() || n.applied.wait(ctx, leadership, next) != nil {
			return
		}
	}
}

// soleIndex returns the read index without a round, if this member leads and is the only voter. A
// round would ask nobody. The voters are those of the latest configuration, so one that is being
// added counts before its entry is committed.
//
// The index is the commit index, and not the applied one. A member without a vote may have applied
// an entry first, and a read of a lease can show an entry while it is being applied.
func (c *confirmer) soleIndex() (index uint64, ok bool) {
	if n := c.node; n.cfg.Alone { // saves a copy of the configuration
		if !n.Leading() {
			return 0, false
		}
		return n.Raft().CommitIndex(), true
	}
	if !c.alone.Load() {
		return 0, false
	}
	voters, index, _, err := c.unconfirmed()
	return index, err == nil && len(voters) == 1 && string(voters[0].ID) == c.node.cfg.ID
}

// unconfirmed returns this member's term as the leader, and the voters and the commit index in that
// term. They may be stale until a quorum of these voters has confirmed the term.
func (c *confirmer) unconfirmed() (voters []raft.Server, index, term uint64, err error) {
	n := c.node
	term = n.Raft().CurrentTerm()
	if st := n.cfg.State.State(); st.CommandTerm != term {
		return nil, 0, 0, fmt.Errorf("%w: the leader of term %d is not ready yet", kv.ErrNoLeader, term)
	}
	voters, index = n.Voters(), n.Raft().CommitIndex()
	if !n.Leads(term) { // the voters may be those of a later term
		return nil, 0, 0, kv.ErrNoLeader
	}
	return voters, index, term, nil
}

// begin starts a round and asks the other voters.
func (c *confirmer) begin(voters []raft.Server) uint64 {
	maxCount := 1
	if c.node.roundGap() > 0 {
		maxCount = roundsInFlight
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.round++
	c.keepLocked(voters)
	for _, v := range voters {
		if string(v.ID) == c.node.cfg.ID {
			continue
		}
		p := c.peers[string(v.ID)]
		if p == nil {
			p = &confirmPeer{id: string(v.ID)}
			p.ctx, p.stop = context.WithCancel(c.node.cfg.Ctx)
			c.peers[p.id] = p
		}
		p.addr = string(v.Address)
		if p.askers < maxCount {
			p.askers++
			c.askers.Go(func() { c.ask(p) })
		}
	}
	return c.round
}

// keepLocked removes all peers except the given voters. A concurrent round that uses an older
// configuration may then be missing a response, in which case it is retried.
func (c *confirmer) keepLocked(voters []raft.Server) {
	for id, p := range c.peers {
		if !contains(voters, id) {
			p.stop()
			delete(c.peers, id)
		}
	}
}

// count returns how many voters, including this member, have confirmed the term in this round, and
// whether any of them has seen a newer term.
func (c *confirmer) count(voters []raft.Server, round, term uint64) (acked <-chan struct{}, yes int, stale bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, v := range voters {
		if string(v.ID) == c.node.cfg.ID {
			yes++
			continue
		}
		if p := c.peers[string(v.ID)]; p != nil && p.stamp >= round {
			if p.term > term {
				stale = true
			}
			if p.term == term && p.voter {
				yes++
			}
		}
	}
	return c.acked, yes, stale
}

// nextRequest returns the round that a request would cover if it were sent after this call. If ok
// is false, none is needed, and the caller must end.
func (c *confirmer) nextRequest(p *confirmPeer) (stamp uint64, addr string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.asked == c.round || p.ctx.Err() != nil {
		p.askers--
		return 0, "", false
	}
	p.asked = c.round
	return c.round, p.addr, true
}

// ask sends requests to a peer until it has been asked in the newest round.
func (c *confirmer) ask(p *confirmPeer) {
	for {
		stamp, addr, ok := c.nextRequest(p)
		if !ok {
			return
		}
		term, voter, err := c.node.cfg.Peers.Confirm(p.ctx, p.id, addr, c.node.Raft().CurrentTerm())
		c.node.observer.Reached(p.id, err)
		if err == nil {
			c.answer(p, stamp, term, voter)
		}
	}
}

func (c *confirmer) answer(p *confirmPeer, stamp, term uint64, voter bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if stamp < p.stamp {
		return
	}
	p.stamp = stamp
	p.term = term
	p.voter = voter
	close(c.acked)
	c.acked = make(chan struct{})
}
