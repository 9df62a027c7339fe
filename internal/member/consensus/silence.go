package consensus

import (
	"math/rand/v2"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// watchSilence makes raft check on its leader as soon as a heartbeat is overdue. Each member waits
// for a different length of time, so that they do not all become candidates at once.
//
// On its own, raft only checks once every one to two heartbeat timeouts. It may take three timeouts
// to notice a dead leader, and a majority has to notice before a new leader can be elected.
func (w *leaderWatch) watchSilence() {
	usual, _ := w.node.timeouts()
	share := rand.Float64() / 2 // of the timeout, by which this member waits longer
	limit := func(timeout time.Duration) time.Duration { return timeout + time.Duration(share*float64(timeout)) }
	timer := time.NewTimer(limit(usual))
	defer timer.Stop()
	for {
		select {
		case <-w.node.cfg.Ctx.Done():
			return
		case <-timer.C:
		}
		contact := w.node.Raft().LastContact()
		silent := time.Since(contact)
		if id, _, self := w.node.Leader(); id == "" || self {
			silent = 0 // there is no other leader to wait for
		} else if contact.IsZero() {
			silent = 0 // a rejected append names the leader, but raft does not count it as contact
		}
		w.node.retime()
		timeout := w.node.silence()
		if silent >= limit(timeout) {
			w.node.lookForLeader()
			silent = 0
		}
		if silent < timeout {
			share = rand.Float64() / 2
		}
		timer.Reset(min(limit(timeout)-silent, limit(usual))) // a peak may end before that
	}
}

// electSelf makes the only voter the leader soon after its start. One with an empty log and a network waits a little,
// because it may be a founder that has lost its disk: the cluster's leader then has time to reach it.
func (n *Node) electSelf() {
	switch {
	case n.cfg.Alone:
	case n.Raft().LastIndex() <= 1:
		wait.Pause(n.cfg.Ctx, nil, min(n.cfg.ElectionTimeout, 2*time.Second))
	default:
		wait.Pause(n.cfg.Ctx, nil, 50*time.Millisecond)
	}
	if n.cfg.Ctx.Err() == nil && n.voter.MayVote() == nil {
		n.lookForLeader()
	}
}
