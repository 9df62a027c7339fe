package consensus

import (
	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/member/election"
)

// This file sets raft's timers while it runs. Package election decides.

// timing returns the settings and measurements that hold at the moment.
func (n *Node) timing() election.Timing {
	return election.Timing{ElectionTimeout: n.cfg.ElectionTimeout, HeartbeatInterval: n.cfg.HeartbeatInterval, Alone: n.cfg.Alone,
		Allowance: n.cfg.Busy.Allowance(), Sync: n.delays.expected(), LeaderGone: n.gone.leaderless.Load()}
}

// member returns the state on which raft's timers depend.
func (n *Node) member() election.Member {
	m := election.Member{Abstains: n.voter.MayVote() != nil}
	if m.Abstains {
		m.SoleVoter = n.soleVoter()
	}
	switch n.Raft().State() {
	case raft.Leader:
		m.Role = election.Leader
	case raft.Candidate:
		m.Role = election.Candidate
	}
	return m
}

// retime adapts raft's timers to the member's role, and to how busy its process is.
func (n *Node) retime() {
	n.retiming.Lock()
	defer n.retiming.Unlock()
	c := n.Raft().ReloadableConfig()
	current := election.Timers{Heartbeat: c.HeartbeatTimeout, Election: c.ElectionTimeout}
	timers := n.timing().Timers(n.member(), current)
	if timers == current {
		return
	}
	c.HeartbeatTimeout, c.ElectionTimeout = timers.Heartbeat, timers.Election
	n.reload(c)
	if c.ElectionTimeout == election.Endless && n.Raft().State() == raft.Candidate {
		n.wakeRaftLocked()
	}
}

// lookForLeader makes a follower's main loop check immediately whether the last heartbeat is too
// old.
func (n *Node) lookForLeader() {
	n.retiming.Lock()
	defer n.retiming.Unlock()
	n.wakeRaftLocked()
}

// wakeRaftLocked makes raft's main loop look at its timeouts. That happens only if the heartbeat
// timeout gets shorter, so it shortens that and then restores it.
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
