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
	chance := rand.Float64()
	timer := time.NewTimer(w.node.timing().Idle().GiveUp(chance))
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
		now := w.node.timing()
		if silent >= now.GiveUp(chance) {
			w.node.lookForLeader()
			silent = 0
		}
		if silent < now.Silence() {
			chance = rand.Float64()
		}
		now = w.node.timing()
		timer.Reset(min(now.GiveUp(chance)-silent, now.Idle().GiveUp(chance))) // a peak may end before that
	}
}

// electSelf makes the only voter the leader soon after its start.
func (n *Node) electSelf() {
	if pause := n.timing().Start(n.Raft().LastIndex()); pause > 0 {
		wait.Pause(n.cfg.Ctx, nil, pause)
	}
	if n.cfg.Ctx.Err() == nil && n.voter.MayVote() == nil {
		n.lookForLeader()
	}
}
