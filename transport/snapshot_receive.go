package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/base/wait"
)

// InstallSnapshot passes a snapshot to raft. raft reads it on its main goroutine, so reads must not
// block forever, even if the sender stops sending.
func (s raftServer) InstallSnapshot(rpc pb.RaftTransport_InstallSnapshotServer) error {
	id, err := s.t.admit(rpc.Context())
	if err != nil {
		return err
	}
	ctx, cancel := s.t.bound(rpc.Context())
	defer cancel(context.Canceled)
	stall := wait.CancelOnStall(cancel, s.t.cfg.Timeouts.SnapshotStall, errStalled)
	defer stall.Stop()

	// A blocked Recv does not return until the handler has returned, so it runs on its own goroutine.
	messages := make(chan snapshotMessage)
	go receiveSnapshot(ctx, rpc, messages)

	var first snapshotMessage
	select {
	case first = <-messages:
	case <-ctx.Done():
		return s.t.ended(ctx)
	}
	if first.err != nil {
		return status.Error(codes.InvalidArgument, "the snapshot stream has no header")
	}
	cmd, err := validSnapshot(id, first.m)
	if err == nil {
		err = cmp.Or(s.t.credible(cmd.Term, cmd.LastLogIndex), s.t.follows(cmd.Term))
	}
	if err == nil {
		err = consistent(ctx, s.t, LeaderChecker.CheckSnapshot, cmd)
	}
	if err != nil {
		return err
	}
	r := &snapshotReader{
		begin: func() {
			if term, _ := s.t.member.Node.Term(); term == cmd.Term { // raft also reads snapshots that it refuses
				s.t.installing.Store(&installation{ctx, id.From, cmd.Term})
			}
		},
		ctx: ctx, messages: messages, buf: first.m.GetData(), left: cmd.Size,
		progress: stall.Progress,
		complete: func() { stall.Allow(s.t.cfg.Timeouts.SnapshotFinish) },
	}
	resp, err := submit[*raft.InstallSnapshotResponse](ctx, s.t, cmd, r)
	if status.Code(err) == codes.AlreadyExists { // this error shows that raft is in the request's term
		resp, err = &raft.InstallSnapshotResponse{Term: cmd.Term, Success: true}, nil
	}
	if err != nil {
		return err
	}
	return rpc.SendAndClose(encodeSnapshotResponse(resp))
}

// InstallLocal makes raft install a snapshot that its snapshot store has already, although no leader has sent it.
func (t *Transport) InstallLocal(ctx context.Context, meta *raft.SnapshotMeta) error {
	ctx, cancel := t.bound(ctx)
	defer cancel(context.Canceled)
	resp, err := submit[*raft.InstallSnapshotResponse](ctx, t, &raft.InstallSnapshotRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, SnapshotVersion: meta.Version, Term: meta.Term,
		LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex}, bytes.NewReader(nil))
	if err == nil && !resp.Success {
		err = fmt.Errorf("raft is in term %d, after the snapshot's term %d", resp.Term, meta.Term)
	}
	return err
}

// installation is a snapshot that raft is reading or installing. Meanwhile, raft's main goroutine
// does not respond to requests, so the transport responds to the leader's heartbeats instead.
// Otherwise, a leader that needs this member for its quorum would step down after an election
// timeout and restart the snapshot after its next election, and a large snapshot would never
// finish. These responses are correct, because raft cannot leave the leader's term until the
// installation ends.
type installation struct {
	ctx    context.Context // ends with the RPC
	leader string
	term   uint64
}

// answers reports whether the transport, rather than raft, must respond to a request.
func (i *installation) answers(from string, m *raft.AppendEntriesRequest) bool {
	heartbeat := len(m.Entries) == 0 && m.PrevLogEntry == 0 && m.LeaderCommitIndex == 0
	return i != nil && heartbeat && i.leader == from && i.term == m.Term && i.ctx.Err() == nil
}

// ErrCovered is returned by the snapshot store if the member already has everything in a snapshot.
// The transport then reports success to the sender.
var ErrCovered = errors.New("the member already has everything in the snapshot")

type snapshotMessage struct {
	m   *pb.InstallSnapshotRequest
	err error
}

func receiveSnapshot(ctx context.Context, rpc pb.RaftTransport_InstallSnapshotServer, out chan<- snapshotMessage) {
	for {
		m, err := rpc.Recv()
		select {
		case out <- snapshotMessage{m, err}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

// A snapshotReader passes a snapshot to raft, which reads it on a single goroutine. It returns
// either exactly the announced number of bytes followed by io.EOF, or an error. It never returns
// bytes together with an error, and never (0, nil).
type snapshotReader struct {
	begin              func()          // called by the first Read, then set to nil
	ctx                context.Context // ends with the RPC, which makes every Read return
	messages           <-chan snapshotMessage
	buf                []byte
	left               int64
	err                error // returned by all subsequent reads
	progress, complete func()
}

func (r *snapshotReader) Read(b []byte) (int, error) {
	if r.begin != nil {
		r.begin()
		r.begin = nil
	}
	if len(b) == 0 {
		return 0, nil
	}
	for len(r.buf) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.buf, r.err = r.next()
	}
	if int64(len(r.buf)) > r.left {
		r.buf, r.err = nil, fmt.Errorf("the snapshot is longer than announced")
		return 0, r.err
	}
	n := copy(b, r.buf)
	r.buf = r.buf[n:]
	r.left -= int64(n)
	r.progress()
	return n, nil
}

// next waits for the next message.
func (r *snapshotReader) next() ([]byte, error) {
	select {
	case msg := <-r.messages:
		switch {
		case msg.err == io.EOF && r.left > 0:
			return nil, io.ErrUnexpectedEOF
		case msg.err == io.EOF:
			r.complete()
			return nil, io.EOF
		case msg.err != nil:
			return nil, msg.err
		}
		return msg.m.GetData(), nil
	case <-r.ctx.Done():
		return nil, context.Cause(r.ctx)
	}
}
