package cluster_test

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestAbsurdTerms sends the running members a message with an absurdly high term that claims to
// come from a stopped member. Whatever its type and term, the message must not prevent later
// elections. The stopped member must be able to return, and new members must be able to join.
func TestAbsurdTerms(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	configuration := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "m0", Address: "m0:1"}}})
	messages := map[string]func(ctx context.Context, c pb.RaftTransportClient, header *pb.RPCHeader, term uint64){
		"vote": func(ctx context.Context, c pb.RaftTransportClient, header *pb.RPCHeader, term uint64) {
			c.RequestVote(ctx, &pb.RequestVoteRequest{RpcHeader: header, Term: term, Candidate: header.Addr, LeadershipTransfer: true})
		},
		"append": func(ctx context.Context, c pb.RaftTransportClient, header *pb.RPCHeader, term uint64) {
			c.AppendEntries(ctx, &pb.AppendEntriesRequest{RpcHeader: header, Term: term, Leader: header.Addr})
		},
		"snapshot": func(ctx context.Context, c pb.RaftTransportClient, header *pb.RPCHeader, term uint64) {
			stream, err := c.InstallSnapshot(ctx)
			if err != nil {
				return
			}
			stream.Send(&pb.InstallSnapshotRequest{RpcHeader: header, SnapshotVersion: 1, Term: term, Leader: header.Addr, LastLogIndex: 1, LastLogTerm: 1,
				Configuration: configuration, ConfigurationIndex: 1})
			stream.CloseAndRecv()
		},
	}
	terms := []uint64{math.MaxUint64, 1 << 63, 1 << 32, math.MaxUint64 - 1, 1 << 40}
	for name, send := range messages {
		for _, term := range sweep.Size(terms[:3], terms) {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := NewCluster(t, 3)
					away := (c.Leader() + 1) % 3
					c.Stop(away)
					from := c.in.Members[away] // the member that the messages claim to come from
					header := &pb.RPCHeader{ProtocolVersion: 3, Id: []byte(from.ID), Addr: []byte(from.Addr)}
					for i := range 3 {
						if i == away {
							continue
						}
						conn, err := grpc.NewClient("passthrough:///"+c.in.Members[i].Addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
							grpc.WithContextDialer(c.in.Net.Dialer("m9")))
						if err != nil {
							t.Fatal(err)
						}
						ctx, cancel := context.WithTimeout(t.Context(), time.Second)
						send(ctx, pb.NewRaftTransportClient(conn), header, term)
						cancel()
						conn.Close()
					}
					if _, err := c.DB(c.Leader()).Set(t.Context(), "k", nil); err != nil {
						t.Fatal(err)
					}
					c.Restart(away)
					c.WaitReady()
					c.Join()
					c.WaitReady()
					c.Stop(c.Leader()) // another election must be possible
					c.Leader()
				})
			})
		}
	}
}
