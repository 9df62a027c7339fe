package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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
			if !n.roster.AwaitsVote() && n.db.Status().MayVote && n.db.Ready(ctx) == nil {
				close(n.voting)
				return
			}
		}
	})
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
