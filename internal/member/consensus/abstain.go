package consensus

import (
	"github.com/replkv/replkv/store/raftlog"
)

// This file keeps a member that may not vote from electing itself. While it replays the log, its
// newest configuration may be an old one in which it was the only voter. raft then sends no request
// that the transport could refuse. See also retime.

// voteStore is the stable store that raft uses. raft counts no vote that it could not store, not
// even its own.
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

// soleVoter reports whether this member is the only voter in the latest configuration.
func (n *Node) soleVoter() bool {
	voters := n.Voters()
	return len(voters) == 1 && string(voters[0].ID) == n.cfg.ID
}
