package consensus

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// successors finds the followers that have the same fault as a leader that is about to be replaced:
// large packets to or from them are lost. Votes are small, so such a member could be elected, and
// would have to be replaced in turn.
type successors struct {
	doubted atomic.Pointer[[]string]
	checked time.Time // when the fault began for which check has run; only used by distrust.run
}

// check sends a large request to each other follower, once for each fault of the leader.
// faultySince is zero if the leader has none.
func (s *successors) check(n *Node, leader string, faultySince time.Time) {
	if faultySince.IsZero() {
		s.doubted.Store(nil)
		return
	}
	others := n.otherFollowers(n.Voters(), leader)
	if len(others) < 2 || faultySince.Equal(s.checked) || time.Since(faultySince) < timeouts.CheckLinksAfter.Of(n.cfg.ElectionTimeout) {
		return
	}
	s.checked = faultySince
	n.cfg.Go(func() {
		ctx, cancel := context.WithTimeout(n.cfg.Ctx, timeouts.CheckLinksWithin.Of(n.timeout()))
		defer cancel()
		s.doubted.Store(new(doubted(others, wait.All(others, func(v raft.Server) bool {
			_, err := n.cfg.Peers.LinkSpeed(ctx, string(v.ID), string(v.Address))
			return err == nil
		}))))
	})
}

// doubted returns the followers that did not pass. If none passed, the fault is probably this
// member's own.
func doubted(followers []raft.Server, passed []bool) (ids []string) {
	for i, v := range followers {
		if !passed[i] && slices.Contains(passed, true) {
			ids = append(ids, string(v.ID))
		}
	}
	return ids
}

func (s *successors) doubts(id string) bool {
	ids := s.doubted.Load()
	return ids != nil && slices.Contains(*ids, id)
}
