package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/wait"
)

// A member that joins as a voter gets its vote only once it has caught up. Until then it must not look healthy, or an
// operator would stop another member that the quorum still needs.

var errNoVote = errors.New("this member has no vote yet, because it is still catching up")

// watchVote closes n.voting, at once if the member does not wait for a vote.
func (n *node) watchVote(ctx context.Context, tasks *sync.WaitGroup) {
	if !n.roster.AwaitsVote() {
		close(n.voting)
		return
	}
	tasks.Go(func() {
		for ; ctx.Err() == nil; wait.Pause(ctx, nil, 20*time.Millisecond) {
			if !n.roster.AwaitsVote() && countsForQuorum(ctx, n.db) {
				close(n.voting)
				return
			}
		}
	})
}

// countsForQuorum reports whether this member's vote is committed. Its own list of members does not prove that,
// because a follower uses a change as soon as it receives it, which can be before the leader has stored it.
func countsForQuorum(ctx context.Context, db *replkv.DB) bool {
	st := db.Status()
	if !st.MayVote {
		return false
	}
	votes := func(m replkv.Member) bool { return m.ID == st.ID && !m.Nonvoter }
	committed, err := db.Members(ctx)
	return err == nil && slices.ContainsFunc(committed.Members, votes) && db.Ready(ctx) == nil
}

func (n *node) checkVote() error {
	select {
	case <-n.voting:
		return nil
	default:
		return errNoVote
	}
}

// awaitVote delays the calls about keys, because etcdctl endpoint health reads one.
func (n *node) awaitVote(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if strings.HasPrefix(info.FullMethod, "/etcdserverpb.KV/") {
		select {
		case <-n.voting:
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		case <-time.After(stopTime):
			return nil, status.Error(codes.Unavailable, "replkv: "+errNoVote.Error())
		}
	}
	return next(ctx, request)
}
