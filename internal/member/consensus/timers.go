package consensus

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/busy"
)

// This file sets raft's timers while it runs.

// endless is a timeout that never ends, and that raft can still double.
const endless = 100 * 365 * 24 * time.Hour

// timeouts returns raft's usual timeouts.
func (n *Node) timeouts() (heartbeat, election time.Duration) {
	if n.cfg.Alone { // raft's leader wakes up once per timeout, even without peers. electSelf does not wait for it.
		return time.Second, time.Second
	}
	return 10 * n.cfg.HeartbeatInterval, n.cfg.ElectionTimeout // raft's leader waits at least a tenth of the first between heartbeats
}

// silence returns how long a follower waits for a heartbeat. That travels only one way, so it gets half the allowance.
func (n *Node) silence() time.Duration {
	heartbeat, _ := n.timeouts()
	if n.gone.checking.Load() { // that election avoids a split vote, which is costly in a busy process
		return heartbeat + busy.VoteTrips*n.cfg.Busy.Allowance()
	}
	return heartbeat + n.cfg.Busy.Allowance()/2
}

// campaignTime returns the least time after which raft starts another election.
func (n *Node) campaignTime() time.Duration {
	_, election := n.timeouts()
	return election + busy.VoteTrips*n.cfg.Busy.Allowance()
}

// retime adapts raft's timers to the member's role, and to how busy its process is.
//
// It stops them while this is a sole voter that may not vote. Each campaign would raise its term,
// and raft makes the real leader step down once for each term that a member is ahead. A member that has had no leader
// since its start still campaigns once.
func (n *Node) retime() {
	n.retiming.Lock()
	defer n.retiming.Unlock()
	old, state := n.Raft().ReloadableConfig(), n.Raft().State()
	c := old
	usual, _ := n.timeouts()
	c.HeartbeatTimeout, c.ElectionTimeout = n.silence(), n.campaignTime()
	switch {
	case n.voter.MayVote() != nil && n.soleVoter():
		c.HeartbeatTimeout = endless
	case state == raft.Leader: // a longer HeartbeatTimeout would make its heartbeats rarer; the other one limits a transfer
		c.HeartbeatTimeout, c.ElectionTimeout = usual, n.patience()
	case state == raft.Candidate && c.HeartbeatTimeout > usual && old.HeartbeatTimeout != endless:
		c.HeartbeatTimeout = max(c.HeartbeatTimeout, old.HeartbeatTimeout) // each shorter one would start its timer over
	}
	c.ElectionTimeout = max(c.ElectionTimeout, c.HeartbeatTimeout) // raft demands that
	if c == old {
		return
	}
	if n.reload(c); c.ElectionTimeout == endless && n.Raft().State() == raft.Candidate {
		n.wakeRaftLocked()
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
