package consensus

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
)

// watchSilence makes raft check on its leader as soon as a heartbeat is overdue. Each member waits
// for a different length of time, so that they do not all become candidates at once.
//
// On its own, raft only checks once every one to two heartbeat timeouts. It may take three timeouts
// to notice a dead leader, and a majority has to notice before a new leader can be elected.
func (w *leaderWatch) watchSilence() {
	timeout := 10 * w.node.cfg.HeartbeatInterval
	patience := func() time.Duration { return timeout + rand.N(timeout/2) }
	limit := patience()
	timer := time.NewTimer(limit)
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
		if silent >= limit {
			w.node.lookForLeader()
			silent = 0
		}
		if silent < timeout {
			limit = patience()
		}
		timer.Reset(limit - silent)
	}
}

// electSelf makes the only voter the leader soon after its start. One with an empty log and a network waits a little,
// because it may be a founder that has lost its disk: the cluster's leader then has time to reach it.
func (n *Node) electSelf() {
	pause := 50 * time.Millisecond
	if !n.cfg.Alone && n.Raft().LastIndex() <= 1 {
		pause = min(n.cfg.ElectionTimeout, 2*time.Second)
	}
	wait.Pause(n.cfg.Ctx, nil, pause)
	if n.cfg.Ctx.Err() == nil && n.voter.MayVote() == nil {
		n.lookForLeader()
	}
}

// lookForLeader makes a follower's main loop check immediately whether the last heartbeat is too old.
func (n *Node) lookForLeader() {
	n.retiming.Lock()
	defer n.retiming.Unlock()
	n.wakeRaftLocked()
}

// wakeRaftLocked makes raft's main loop look at its timeouts. That happens only if the heartbeat timeout gets shorter,
// so it shortens that and then restores it.
func (n *Node) wakeRaftLocked() {
	c := n.Raft().ReloadableConfig()
	shorter := c
	shorter.HeartbeatTimeout--
	n.reload(shorter)
	n.reload(c)
}

func (n *Node) reload(c raft.ReloadableConfig) {
	if err := n.Raft().ReloadConfig(c); err != nil {
		n.cfg.Logger.Error("cannot reload raft's configuration", "error", err) // cannot happen: the timeouts keep their order
	}
}
