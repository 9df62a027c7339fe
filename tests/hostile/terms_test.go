//go:build full && linux

package hostile

import (
	"context"
	"math"
	"testing"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A faulty peer sends terms and indexes that no real cluster would ever reach.
func TestAbsurdTerms(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 100, files: 20, usual: time.Second}, func() {
		header := &pb.RPCHeader{ProtocolVersion: 3}
		for i := range members {
			peer := pb.NewRaftTransportClient(c.dial(i))
			refused := func(what string, err error) {
				t.Helper()
				if status.Code(err) != codes.InvalidArgument {
					t.Errorf("m%d: %s: %v", i, what, err)
				}
			}
			for _, n := range []uint64{math.MaxUint64, math.MaxUint64 - 1, math.MaxInt64, 1 << 62} {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				_, err := peer.RequestVote(ctx, &pb.RequestVoteRequest{RpcHeader: header, Term: n, Candidate: []byte("x"), LastLogIndex: 1, LastLogTerm: 1})
				refused("vote", err)
				_, err = peer.RequestPreVote(ctx, &pb.RequestPreVoteRequest{RpcHeader: header, Term: n, LastLogIndex: 1, LastLogTerm: 1})
				refused("pre-vote", err)
				_, err = peer.AppendEntries(ctx, &pb.AppendEntriesRequest{RpcHeader: header, Term: n, Leader: []byte("x")})
				refused("heartbeat", err)
				_, err = peer.AppendEntries(ctx, &pb.AppendEntriesRequest{RpcHeader: header, Term: 1, PrevLogEntry: n, PrevLogTerm: 1, Leader: []byte("x")})
				refused("index", err)
				cancel()
			}
		}
	})
}
