package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// reads provides read indexes (Ongaro's thesis, section 6.4). A read index is at or above the index
// of every write that was acknowledged before the read began. Once this member has applied the log
// up to the read index, it can serve the read locally, and the read is still linearizable.
//
// Readers that are waiting at the same time share a batch, which costs one round of messages. If
// this member is the leader, it asks the other voters to confirm its term. Otherwise, it sends a
// single request to the leader.
type reads struct {
	node  *Node
	fresh freshness
	wake  chan struct{} // receives a value when a reader is waiting; capacity 1
	conf  confirmer

	mu     sync.Mutex // guards the fields below
	next   *readBatch // the batch for new readers; nil if no reader is waiting
	closed bool       // whether run has ended
}

// readBatch is a group of readers that share one result. Readers cannot join it once its round has
// begun.
type readBatch struct {
	done       chan struct{} // closed by reads.end
	readAnswer               // valid once done is closed

	// Protected by reads.mu.
	ended   bool
	readers int         // number of readers in this batch
	until   time.Time   // latest ctx deadline of any reader
	limit   time.Time   // earliest limit of any reader; zero if there is none
	unlimit func() bool // stops the timer for limit
}

// readAnswer is the result of a round.
type readAnswer struct {
	index, term uint64
	err         error
	// over is true if the batch ended without a result, because one reader's limit has passed or the
	// store is stopping. The other readers then join another batch.
	over bool
}

func newReads(node *Node) *reads {
	r := &reads{node: node, wake: make(chan struct{}, 1)}
	r.conf.init(node)
	return r
}

// join waits for the result of a batch whose round begins after join was called.
func (r *reads) join(ctx, limit context.Context) (*readBatch, error) {
	for {
		b := r.enter(ctx, limit)
		// A timer ends the batch at its earliest limit. If every reader waited for its own limit here,
		// they would all contend for the same channel's lock, making a Get 10% slower.
		select {
		case <-b.done:
		case <-ctx.Done():
			return nil, r.node.Ended(ctx, limit)
		}
		switch {
		case !b.over:
			return b, b.err
		case ctx.Err() != nil || limit.Err() != nil || r.node.cfg.Ctx.Err() != nil:
			return nil, r.node.Ended(ctx, limit)
		}
	}
}

// enter joins the batch whose round has not begun yet, or creates one.
func (r *reads) enter(ctx, limit context.Context) *readBatch {
	most, limited := limit.Deadline()
	until, ok := ctx.Deadline()
	if !ok {
		until = most
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.next
	if b == nil {
		b = &readBatch{done: make(chan struct{})}
		if r.closed {
			b.over = true
			close(b.done)
			return b
		}
		r.next = b
		select {
		case r.wake <- struct{}{}:
		default:
		}
	}
	b.readers++
	if until.After(b.until) {
		b.until = until
	}
	if limited && (b.unlimit == nil || most.Before(b.limit)) {
		if b.unlimit != nil {
			b.unlimit()
		}
		b.limit, b.unlimit = most, context.AfterFunc(limit, func() { r.end(b, readAnswer{over: true}) })
	}
	return b
}

// end passes a result to all readers in a batch, unless the batch has already ended.
func (r *reads) end(b *readBatch, a readAnswer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b.ended {
		return
	}
	b.ended, b.readAnswer = true, a
	if r.next == b {
		r.next = nil
	}
	if b.unlimit != nil {
		b.unlimit()
	}
	close(b.done)
}

// ReadIndex returns the leader's term and an index at or above that of every write that was
// acknowledged before the call.
func (n *Node) ReadIndex(ctx context.Context) (index, term uint64, err error) {
	b, err := n.reads.join(ctx, n.cfg.Ctx)
	if err != nil {
		return 0, 0, err
	}
	return b.index, b.term, nil
}

// Confirm returns the current term and whether this member is a voter. raft persists a term before
// it grants a vote in it, so this member has not voted in any later term.
func (n *Node) Confirm() (term uint64, voter bool) {
	return n.Raft().CurrentTerm(), n.IsVoter(n.cfg.ID)
}

// ReadIndexFor is ReadIndex for a request from the member with this ID. The result covers every write
// that was acknowledged before the request was sent. confirmed is the member's own term if it is a
// voter, and 0 otherwise. In a cluster of up to three voters, such a member and the leader are a
// quorum, so the leader does not ask the others.
func (n *Node) ReadIndexFor(ctx context.Context, id string, confirmed uint64) (index, term uint64, err error) {
	n.Counts.ReadIndexes.Add(1)
	voters, index, term, err := n.reads.conf.unconfirmed()
	if err == nil && term == confirmed && len(voters) <= 3 && contains(voters, id) {
		return index, term, nil
	}
	return n.ReadIndex(ctx)
}

// Barrier waits until this member has applied everything that was acknowledged before the call.
func (n *Node) Barrier(ctx, limit context.Context) error { return n.reads.barrier(ctx, limit) }

// Fresh reports whether this member's state is at most d old.
func (n *Node) Fresh(d time.Duration) bool { return n.reads.fresh.within(d, n.cfg.State.State().Index) }

func (r *reads) barrier(ctx, limit context.Context) error {
	b, err := r.join(ctx, limit)
	if err != nil {
		return err
	}
	return r.node.applied.wait(ctx, limit, b.index)
}

// run runs the rounds, one at a time.
func (r *reads) run() {
	defer r.close()
	for {
		select {
		case <-r.wake:
		case <-r.node.cfg.Ctx.Done():
			return
		}
		r.settle()
		if b := r.take(); b != nil {
			r.node.Counts.ReadRounds.Add(1)
			r.end(b, r.round(b))
		}
	}
}

// take returns the waiting batch, or nil if there is none. Later readers will create the next
// batch.
func (r *reads) take() *readBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.next
	r.next = nil
	return b
}

func (r *reads) close() {
	r.mu.Lock()
	r.closed = true
	b := r.next
	r.mu.Unlock()
	if b != nil {
		r.end(b, readAnswer{over: true})
	}
}

// settle yields as long as more readers keep joining, because readers that have just received their
// results usually read again.
func (r *reads) settle() {
	session.Settle(func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.next == nil {
			return 0
		}
		return r.next.readers
	})
}

// round determines the result for a batch. It retries until it succeeds or all readers have given
// up.
func (r *reads) round(b *readBatch) (a readAnswer) {
	until := b.until
	if until.IsZero() {
		until = time.Now().Add(r.node.cfg.RequestTimeout)
	}
	ctx, cancel := context.WithDeadline(r.node.cfg.Ctx, until)
	defer cancel()
	_, a.err = r.node.AtLeader(ctx, func(ctx context.Context, l Leader) (err error) {
		asked := time.Now()
		if l.Self {
			a.index, a.term, err = r.conf.confirm(ctx)
		} else {
			before := r.node.cfg.State.State()
			term, voter := r.node.Confirm()
			if !voter {
				term = 0
			}
			if a.index, a.term, err = r.node.cfg.Peers.ReadIndex(ctx, l.ID, l.Addr, term); err == nil {
				r.node.distances.note(l.ID, asked)
				err = r.node.checkReadIndex(&before, a.index, a.term)
			}
		}
		if err == nil {
			r.fresh.note(readPoint{asked, a.index}, r.node.cfg.State.State().Index)
		}
		return err
	}, func(error) bool { return r.gone(b) })
	switch {
	case a.err != nil && r.node.cfg.Ctx.Err() != nil:
		return readAnswer{over: true} // the request was only canceled because the store is stopping
	case errors.Is(a.err, kv.ErrClosed):
		a.err = kv.ErrNoLeader // the leader was closed, not this member
	}
	return a
}

// gone reports whether all readers of the batch have given up.
func (r *reads) gone(b *readBatch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return b.ended
}

// confirmer confirms that this member is still the leader by asking the other voters. raft's
// VerifyLeader is not sufficient, because it also counts responses to requests sent before the
// call.
type confirmer struct {
	node *Node

	mu sync.Mutex // guards the fields below
	// round counts the read batches. Each request records the current round, and the response counts
	// for all rounds up to that one.
	round uint64
	peers map[string]*confirmPeer
	acked chan struct{} // closed and replaced on each response
}

// confirmPeer sends a voter one request at a time, so a dead peer costs one pending request rather
// than one per round.
type confirmPeer struct {
	id    string
	wake  chan struct{}      // capacity 1
	stop  context.CancelFunc // called when the peer is no longer a voter
	addr  string             // this and the fields below are guarded by confirmer.mu
	stamp uint64             // round up to which the latest response counts
	term  uint64             // term in the latest response
	voter bool               // whether the peer is a voter, according to its latest response
}

func (c *confirmer) init(node *Node) {
	c.node, c.peers, c.acked = node, make(map[string]*confirmPeer), make(chan struct{})
}

// confirm waits until a quorum of voters has confirmed the leader's term. It returns that term, and
// the commit index at the time of the call.
func (c *confirmer) confirm(ctx context.Context) (index, term uint64, err error) {
	n := c.node
	voters, index, term, err := c.unconfirmed()
	if err != nil {
		return 0, 0, err
	}
	round := c.begin(voters)
	timeout := time.NewTimer(n.cfg.ElectionTimeout)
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

// begin starts a round and wakes the goroutines that ask the other voters.
func (c *confirmer) begin(voters []raft.Server) uint64 {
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
			p = &confirmPeer{id: string(v.ID), wake: make(chan struct{}, 1)}
			ctx, stop := context.WithCancel(c.node.cfg.Ctx)
			p.stop, c.peers[p.id] = stop, p
			c.node.cfg.Go(func() { c.ask(ctx, p) })
		}
		p.addr = string(v.Address)
		select {
		case p.wake <- struct{}{}:
		default:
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

// ask sends a peer one Confirm per round, until ctx is done.
func (c *confirmer) ask(ctx context.Context, p *confirmPeer) {
	for {
		select {
		case <-p.wake:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		stamp, addr := c.round, p.addr // both must be read before the request is sent
		c.mu.Unlock()
		term, voter, err := c.node.cfg.Peers.Confirm(ctx, p.id, addr, c.node.Raft().CurrentTerm())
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
	p.stamp, p.term, p.voter = stamp, term, voter
	close(c.acked)
	c.acked = make(chan struct{})
}
