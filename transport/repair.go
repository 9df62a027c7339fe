package transport

import (
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/transport/peerpb"
)

// Compare calls Config.Compare on a member.
func (t *Transport) Compare(ctx context.Context, id, addr string, req *peerpb.CompareRequest) (resp *peerpb.CompareResponse, err error) {
	err = t.call(ctx, id, addr, laneControl, t.longRequest(ctx), func(ctx context.Context, cc *grpc.ClientConn) error {
		resp, err = peerpb.NewPeerClient(cc).Compare(ctx, req)
		return err
	})
	return resp, peerError(err)
}

// FetchState calls Config.SendState on a member, and passes what that writes to read. It fails if
// it makes no progress for twice Timeouts.SnapshotStall.
func (t *Transport) FetchState(ctx context.Context, id, addr string, index uint64, read func(io.Reader) error) (err error) {
	p, err := t.peer(id, addr)
	if err != nil {
		return peerError(err)
	}
	c, err := p.conn(laneSnapshot)
	if err != nil {
		return peerError(err)
	}
	defer func() { p.done(c, err == nil) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(context.Canceled)
	r := &stateReader{stall: wait.CancelOnStall(cancel, 2*t.cfg.Timeouts.SnapshotStall, errStalled)}
	defer r.stall.Stop()
	if r.rpc, err = peerpb.NewPeerClient(c).FetchState(t.outgoing(ctx, id), &peerpb.FetchStateRequest{Index: index}); err == nil {
		r.next()
		if r.err == nil {
			r.err = p.checkStream(r.rpc.Header())
		}
		if err = r.err; err == nil {
			err = read(r)
		}
	}
	switch {
	case err == nil:
		return nil
	case context.Cause(ctx) == errStalled:
		p.missed(laneSnapshot, c, missesStream)
		return errStalled
	case r.err != nil && r.err != io.EOF:
		p.refused(laneSnapshot, c, r.err)
		return peerError(r.err)
	}
	return err
}

// stateReader reads the stream of FetchState.
type stateReader struct {
	rpc   grpc.ServerStreamingClient[peerpb.FetchStateResponse]
	stall wait.Stall // runs while the reader waits for a message
	buf   []byte
	err   error
}

func (r *stateReader) next() {
	r.stall.Progress()
	defer r.stall.Stop()
	m, err := r.rpc.Recv()
	r.buf, r.err = m.GetData(), err
}

func (r *stateReader) Read(b []byte) (int, error) {
	for len(r.buf) == 0 && r.err == nil {
		r.next()
	}
	if r.err != nil {
		return 0, r.err
	}
	n := copy(b, r.buf)
	r.buf = r.buf[n:]
	return n, nil
}

var errNoIdentity = status.Error(codes.PermissionDenied, "the peer sent no identity")

func (s peerServer) Compare(ctx context.Context, m *peerpb.CompareRequest) (resp *peerpb.CompareResponse, err error) {
	err = s.handle(ctx, func(ctx context.Context, _ Handler, from Identity) error {
		if from.From == "" {
			return errNoIdentity
		}
		resp = s.t.member.Checker.Serve(ctx, from.From, m)
		s.t.member.Roster.Annotate(from.From, m, resp)
		return nil
	})
	return resp, err
}

func (s peerServer) FetchState(m *peerpb.FetchStateRequest, rpc grpc.ServerStreamingServer[peerpb.FetchStateResponse]) error {
	return s.handle(rpc.Context(), func(ctx context.Context, _ Handler, from Identity) error {
		if from.From == "" {
			return errNoIdentity
		}
		err := wait.UnlessStalled(ctx, 2*s.t.cfg.Timeouts.SnapshotStall, errStalled, func(ctx context.Context, sent func()) error {
			return s.t.member.Checker.SendState(ctx, from.From, m.GetIndex(), &stateWriter{rpc, sent})
		})
		if err != nil && ctx.Err() != nil {
			return s.t.ended(ctx)
		}
		return err
	})
}

// stateWriter writes the stream of FetchState.
type stateWriter struct {
	rpc  grpc.ServerStreamingServer[peerpb.FetchStateResponse]
	sent func()
}

func (w *stateWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(len(p), n+snapshotChunkBytes)]
		if err := w.rpc.Send(&peerpb.FetchStateResponse{Data: part}); err != nil {
			return n, err
		}
		w.sent()
		n += len(part)
	}
	return n, nil
}
