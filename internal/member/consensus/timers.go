package consensus

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/member/campaign"
)

// This file sets raft's timers while it runs. Package campaign decides.

// pace returns the part of the member's situation that does not depend on raft.
func (n *Node) pace() campaign.Situation {
	return campaign.Situation{ElectionTimeout: n.cfg.ElectionTimeout, HeartbeatInterval: n.cfg.HeartbeatInterval, Alone: n.cfg.Alone,
		Allowance: n.cfg.Busy.Allowance(), Sync: n.delays.expected(), LeaderGone: n.gone.vacant.Load()}
}

// campaignTime returns the least time after which raft starts another election.
func (n *Node) campaignTime() time.Duration { return campaign.Decide(n.pace()).CampaignTime }

// retime adapts raft's timers to the member's role, and to how busy its process is.
func (n *Node) retime() {
	n.retiming.Lock()
	defer n.retiming.Unlock()
	c, s := n.Raft().ReloadableConfig(), n.pace()
	switch n.Raft().State() {
	case raft.Leader:
		s.Role = campaign.Leader
	case raft.Candidate:
		s.Role = campaign.Candidate
	}
	s.Timers = campaign.Timers{Heartbeat: c.HeartbeatTimeout, Election: c.ElectionTimeout}
	if s.Abstains = n.voter.MayVote() != nil; s.Abstains {
		s.SoleVoter = n.soleVoter()
	}
	timers := campaign.Decide(s).Timers
	if timers == s.Timers {
		return
	}
	c.HeartbeatTimeout, c.ElectionTimeout = timers.Heartbeat, timers.Election
	n.reload(c)
	if c.ElectionTimeout == campaign.Endless && n.Raft().State() == raft.Candidate {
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
