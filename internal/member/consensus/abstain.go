package consensus

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store/raftlog"
)

// This file keeps a member that may not vote from electing itself. While it replays the log, its newest configuration
// may be an old one in which it was the only voter. raft then sends no request that the transport could refuse.

// voteStore is the stable store that raft uses. raft counts no vote that it could not store, not even its own.
type voteStore struct {
	*raftlog.Guard
	voter Voter
}

// SetUint64 refuses the first write of a vote while the member may not vote.
func (s voteStore) SetUint64(key []byte, value uint64) error {
	if string(key) == keyRaftVoteTerm {
		if err := s.voter.MayVote(); err != nil {
			return err
		}
	}
	return s.Guard.SetUint64(key, value)
}

// endless is a timeout that never ends, and that raft can still double.
const endless = 100 * 365 * 24 * time.Hour

// limitCampaigns stops raft's timers while this is a sole voter that may not vote. Each campaign would raise its term,
// and raft makes the real leader step down once for each term that a member is ahead. A member that has had no leader
// since its start still campaigns once.
func (n *Node) limitCampaigns() {
	n.retiming.Lock()
	defer n.retiming.Unlock()
	c := n.Raft().ReloadableConfig()
	stopped := c.ElectionTimeout == endless
	if c.HeartbeatTimeout, c.ElectionTimeout = n.timeouts(); n.voter.MayVote() != nil && n.soleVoter() {
		c.HeartbeatTimeout, c.ElectionTimeout = endless, endless
	}
	if stopped == (c.ElectionTimeout == endless) {
		return
	}
	if n.reload(c); n.Raft().State() == raft.Candidate {
		n.wakeRaftLocked()
	}
}

// soleVoter reports whether this member is the only voter in the latest configuration.
func (n *Node) soleVoter() bool {
	voters := n.Voters()
	return len(voters) == 1 && string(voters[0].ID) == n.cfg.ID
}
