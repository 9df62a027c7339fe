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
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/wait"
)

// A member that joins as a voter gets its vote only once it has caught up. Until then it must not
// look healthy, or an operator would stop another member that the quorum still needs.

var errNoVote = errors.New("this member has no vote yet, because it is still catching up")

// watchVote closes n.voting and starts gRPC's health service, at once if the member does not wait
// for a vote.
func (n *node) watchVote(ctx context.Context, tasks *sync.WaitGroup) {
	votes := func() {
		close(n.voting)
		n.db.ServeHealth(n.health, "")
	}
	if !n.roster.AwaitsVote() {
		votes()
		return
	}
	n.health.SetServingStatus("", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	tasks.Go(func() {
		for ; ctx.Err() == nil; wait.Pause(ctx, nil, 20*time.Millisecond) {
			if !n.roster.AwaitsVote() && countsForQuorum(ctx, n.db) {
				votes()
				return
			}
		}
	})
}

// countsForQuorum reports whether this member's vote is committed. Its own list of members does not
// prove that, because a follower uses a change as soon as it receives it, which can be before the
// leader has stored it.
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
func (n *node) awaitVote(ctx context.Context, method string) error {
	if !strings.HasPrefix(method, "/etcdserverpb.KV/") || n.checkVote() == nil {
		return nil
	}
	select {
	case <-n.voting:
		return nil
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	case <-time.After(stopTime):
		return status.Error(codes.Unavailable, "replkv: "+errNoVote.Error())
	}
}

// delayStream is awaitVote as an interceptor of streams.
func (n *node) delayStream(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if err := n.awaitVote(stream.Context(), info.FullMethod); err != nil {
		return err
	}
	return next(service, stream)
}
