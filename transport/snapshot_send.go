package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/base/wait"
)

// snapshotChunkBytes is the size of a snapshot message. It is large enough to be efficient, but
// small enough for a slow link to transfer a message within SnapshotStall.
const snapshotChunkBytes = 256 << 10

var errStalled = status.Error(codes.DeadlineExceeded, "no progress in sending the snapshot")

// InstallSnapshot implements raft.Transport. It may take as long as it needs, but fails if it makes
// no progress for too long (see Timeouts.SnapshotStall).
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	p, err := t.peer(string(id), string(target))
	if err != nil {
		return err
	}
	p.ahead.forget()
	c, err := p.conn(laneSnapshot)
	if err != nil {
		return t.raftError("InstallSnapshot", id, err)
	}
	defer func() { p.done(c, err == nil) }()
	ctx, cancel := context.WithCancelCause(t.ctx)
	defer cancel(context.Canceled) // also tells the receiver that there is no more data
	s := &snapshotSender{
		check: p.checkStream, finish: t.cfg.Timeouts.SnapshotFinish,
		stall: wait.CancelOnStall(cancel, 2*t.cfg.Timeouts.SnapshotStall, errStalled),
	}
	defer s.stall.Stop()
	m, err := s.send(t.outgoing(ctx, p.id), pb.NewRaftTransportClient(c), args, data)
	if err == nil {
		err = t.credible(m.GetTerm(), 0)
	}
	switch {
	case err == nil:
		*resp = decodeSnapshotResponse(m)
		return nil
	case context.Cause(ctx) == errStalled:
		p.missed(laneSnapshot, c, missesStream)
		err = errStalled
	default:
		p.refused(laneSnapshot, c, err) // so that raft's next attempt uses a new connection
	}
	return t.raftError("InstallSnapshot", id, err)
}

type snapshotSender struct {
	finish time.Duration
	check  func(metadata.MD, error) error // checks which member responded
	stall  wait.Stall                     // cancels the RPC; each sent message is progress
}

func (s *snapshotSender) send(ctx context.Context, client pb.RaftTransportClient, args *raft.InstallSnapshotRequest, data io.Reader) (*pb.InstallSnapshotResponse, error) {
	rpc, err := client.InstallSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	err = rpc.Send(encodeSnapshotRequest(args))
	if err == nil {
		err = s.copy(rpc, args.Size, data)
	}
	if err != nil && !errors.Is(err, errReceiverEnded) && err != io.EOF {
		return nil, err
	}
	s.stall.Allow(s.finish)
	m, err := rpc.CloseAndRecv() // if the receiver ended the stream, this returns the reason
	if err == nil {
		err = s.check(rpc.Header())
	}
	return m, err
}

var errReceiverEnded = errors.New("the receiver ended the stream")

// copy either sends exactly size bytes or returns an error.
func (s *snapshotSender) copy(rpc pb.RaftTransport_InstallSnapshotClient, size int64, data io.Reader) error {
	buf := make([]byte, snapshotChunkBytes)
	var sent int64
	for {
		n, err := io.ReadFull(data, buf)
		if sent += int64(n); sent > size {
			return fmt.Errorf("the snapshot is longer than the announced %d bytes", size)
		}
		if n > 0 {
			if err := rpc.Send(&pb.InstallSnapshotRequest{Data: buf[:n]}); err != nil {
				return sendError(err)
			}
			s.stall.Progress()
		}
		switch {
		case err == nil:
		case err != io.EOF && err != io.ErrUnexpectedEOF:
			return fmt.Errorf("read snapshot: %w", err)
		case sent < size:
			return fmt.Errorf("the snapshot ended after %d of %d bytes", sent, size)
		default:
			return nil
		}
	}
}

func sendError(err error) error {
	if err == io.EOF {
		return errReceiverEnded
	}
	return err
}
