package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// Election describes a change of leader.
type Election struct {
	At       time.Time // zero if there has been no change yet
	Term     uint64
	LeaderID string // "" if no leader is known
	Reason   string
	Planned  bool // this member knows that the change is a transfer of leadership
}

// leaderWatch keeps track of the leader, reports changes, and proposes the epoch command when this
// member becomes the leader.
type leaderWatch struct {
	node     *Node
	observed chan raft.Observation
	observer *raft.Observer
	asked    atomic.Bool               // the leader has asked this member to take over as leader
	handed   atomic.Pointer[time.Time] // when this member last began to hand over its leadership
	led      Election                  // the latest one with a leader; only used by changed
	ledTerm  atomic.Uint64             // led.Term, for other goroutines

	mu         sync.Mutex // guards the fields below
	leader     string
	term       uint64
	leadership context.Context // canceled when leader or term changes
	change     context.CancelFunc
	election   Election // the latest change
}

func newLeaderWatch(node *Node) *leaderWatch {
	w := &leaderWatch{node: node, observed: make(chan raft.Observation, 64)}
	w.leadership, w.change = context.WithCancel(node.cfg.Ctx)
	w.observer = raft.NewObserver(w.observed, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	return w
}

// run follows raft's observations. raft drops some of them if there are many at once, so run also
// checks periodically who the leader is.
func (w *leaderWatch) run() {
	tick := time.NewTicker(timeouts.PollLeader.Of(w.node.cfg.ElectionTimeout))
	defer tick.Stop()
	term, leader, epoch := uint64(0), raft.ServerID(""), uint64(0)
	for {
		select {
		case <-w.node.cfg.Ctx.Done():
			return
		case <-w.observed:
		case <-tick.C:
		}
		id, t := leaderAndTerm(w.node.Raft())
		if id != leader || t != term {
			w.changed(string(leader), string(id), term, t)
			term, leader = t, id
		}
		w.current() // cancels the requests to a former leader
		w.node.observer.Looked()
		w.node.retime()
		if t != epoch && w.node.Raft().State() == raft.Leader {
			epoch = t
			w.proposeEpoch(t)
		}
	}
}

// leaderAndTerm returns the current term and the leader of that same term, if it is known.
func leaderAndTerm(r *raft.Raft) (raft.ServerID, uint64) {
	for {
		term := r.CurrentTerm()
		if _, id := r.LeaderWithID(); r.CurrentTerm() == term {
			return id, term
		}
	}
}

// changed records the new leader and the likely reason for the change.
func (w *leaderWatch) changed(before, now string, oldTerm, term uint64) {
	e := Election{At: time.Now(), Term: term, LeaderID: now}
	asked := now != "" && w.asked.Swap(false) // a member that is asked to take over sees no leader at first, so remember the request until there is one
	again := now != "" && now == w.led.LeaderID && term == w.led.Term
	gone := w.led.Term > 0 && w.node.gone.term.Load() == w.led.Term && !asked && !w.asked.Load()
	switch self := w.node.cfg.ID; {
	case again:
		e.Reason = "contact with the leader was restored"
	case gone && now == "" && before != "":
		e.Reason = "lost contact with the leader " + before + ", whose process has ended"
	case gone && now == self:
		e.Reason = fmt.Sprintf("elected after the leader of term %d ended", w.led.Term)
	case now == "" && w.handingOver(before),
		now == "" && before == "" && w.last().Planned && term == w.led.Term+1: // raft forgets the leader before it raises the term
		e.Reason, e.Planned = "leadership is being transferred", true
	case now == "" && before == self:
		e.Reason = "this member is no longer the leader: it lost contact with a quorum, or another member was elected"
	case now == "" && before == "":
		e.Reason = "no member has won the election yet"
	case now == "":
		e.Reason = "lost contact with the leader " + before
	case now == self && asked:
		e.Reason, e.Planned = "leadership was transferred to this member", true
	case now == self && len(w.node.Voters()) == 1:
		e.Reason = "this member is the only voter"
	case now == self && w.led.LeaderID == "":
		e.Reason = "elected because there was no leader yet"
	case now == self:
		e.Reason = fmt.Sprintf("elected after the leader of term %d timed out", oldTerm)
	case w.led.LeaderID == "": // the election may have been long ago
		e.Reason = "this is the first leader since this member started"
	case before == "" || before == now:
		e.Reason = now + " was elected"
	default:
		e.Reason = fmt.Sprintf("%s was elected after %s", now, before)
	}
	if now != "" {
		w.led = e
		w.ledTerm.Store(term)
	}
	w.mu.Lock()
	w.election = e
	w.mu.Unlock()
	w.node.observer.Elected(e, again)
}

// handingOver reports whether the leader that this member has just lost is handing over. A follower
// gives up a leader that it has just heard from only for a candidate that this leader has chosen.
func (w *leaderWatch) handingOver(leader string) bool {
	n := w.node
	if handed := w.handed.Load(); leader == n.cfg.ID {
		return handed != nil && time.Since(*handed) < n.timeout()
	}
	return leader != "" && (w.asked.Load() || time.Since(n.Raft().LastContact()) < 5*n.cfg.HeartbeatInterval)
}

// last returns the latest change of leader.
func (w *leaderWatch) last() Election {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.election
}

// current returns the leader, and a context that is canceled at the next change of leader or term.
// It asks raft itself. If only run did that, it could notice a leader late, and cancel requests that
// have already been sent to that leader.
func (w *leaderWatch) current() (l Leader, leadership context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l.ID, l.Addr, l.Self = w.node.Leader()
	if term, _ := w.node.Term(); l.ID != w.leader || term != w.term {
		w.change()
		w.leader, w.term = l.ID, term
		w.leadership, w.change = context.WithCancel(w.node.cfg.Ctx)
	}
	return l, w.leadership
}

// proposeEpoch commits the first command of the term. Until that command has been applied, this
// member may not know everything that earlier leaders have committed, so it serves no reads. raft's
// own no-op entry cannot serve this purpose, because the state machine never sees it.
// Later ones in the same term are empty commands.
func (w *leaderWatch) proposeEpoch(term uint64) {
	raw := command.Alone(&command.Op{Kind: command.Epoch, Member: []byte(w.node.cfg.ID)})
	w.node.cfg.Go(func() {
		for w.node.cfg.Ctx.Err() == nil && w.node.Leads(term) {
			if a := w.node.Submit(w.node.cfg.Ctx, raw); a.Err == nil {
				return
			}
			wait.Retry(w.node.cfg.Ctx, nil)
		}
	})
}

// Leads reports whether this member is the leader in term. It may be called while raft is still
// starting.
func (n *Node) Leads(term uint64) bool {
	r := n.Raft()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

// LostLeadership reports whether a proposal has failed only because this member is not, or no longer, the leader.
func LostLeadership(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, raft.ErrLeadershipTransferInProgress)
}

// Leading reports whether this member is the leader and has applied everything that was committed
// before its term. That is the case once it has applied the first command of its term.
func (n *Node) Leading() bool { return n.Leads(n.cfg.State.State().CommandTerm) }

// Leader returns the leader if this member knows it.
func (n *Node) Leader() (id, addr string, self bool) {
	r := n.Raft()
	if r == nil {
		return "", "", false
	}
	a, i := r.LeaderWithID()
	return string(i), string(a), string(i) == n.cfg.ID && i != ""
}

// Term returns raft's current term and whether this member knows the leader.
func (n *Node) Term() (term uint64, led bool) {
	r := n.Raft()
	if r == nil {
		return 0, false
	}
	_, leader := r.LeaderWithID()
	return r.CurrentTerm(), leader != ""
}

// Leadership returns a context that is canceled at the next change of leader or term.
func (n *Node) Leadership() context.Context {
	_, leadership := n.leader.current()
	return leadership
}

// AwaitNoLeader returns true once this member has known no leader for d without a break. It returns
// false if ctx is done first, or if the member stops.
func (n *Node) AwaitNoLeader(ctx context.Context, d time.Duration) bool {
	var overdue <-chan time.Time
	for n.cfg.Ctx.Err() == nil {
		l, leadership := n.leader.current()
		if l.ID != "" {
			overdue = nil
		} else if overdue == nil {
			overdue = time.After(d)
		}
		select {
		case <-leadership.Done():
		case <-overdue:
			return true
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// LastElection returns the latest change of leader.
func (n *Node) LastElection() Election { return n.leader.last() }

// Asked records that the leader has asked this member to take over as leader.
func (n *Node) Asked() { n.leader.asked.Store(true) }
