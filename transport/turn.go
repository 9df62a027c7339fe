package transport

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file carries a client's request for a turn from a follower to the leader.

// turnTimeout limits the wait for a caller without a deadline.
const turnTimeout = time.Minute

// ForwardTurn waits for a turn in another member's line of conflicting Updates.
//
// It uses the lane for snapshots, on which a follower sends none. A proxy may limit the calls
// on a connection, and those that wait for a turn must not hold up reads or votes.
func (t *Transport) ForwardTurn(ctx context.Context, id, addr string, req *peerpb.TurnRequest) (revision int64, err error) {
	err = t.call(ctx, id, addr, laneSnapshot, turnTimeout, func(ctx context.Context, cc *grpc.ClientConn) error {
		m, err := peerpb.NewPeerClient(cc).Turn(ctx, req)
		if status.Code(err) == codes.Unimplemented { // an older leader is no reason to replace the connection
			return errors.ErrUnsupported
		}
		revision = m.GetRevision()
		return err
	})
	return revision, err
}

func (s peerServer) Turn(ctx context.Context, m *peerpb.TurnRequest) (*peerpb.TurnResponse, error) {
	var rev kv.Revision
	err := s.handle(ctx, func(ctx context.Context, _ Handler, _ Identity) error {
		rev = s.t.member.AwaitTurn(ctx, m)
		return nil
	})
	return &peerpb.TurnResponse{Revision: int64(rev)}, err
}
