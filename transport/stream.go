package transport

import (
	"context"
	"errors"
	"io"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// streamAge is the age at which the client closes an append stream. It is less than
// serverStreamAge, so that the client usually closes first. Streams must be short-lived, because a
// server's GracefulStop waits for them.
const streamAge = 8 * time.Second

// An appendStream is an AppendEntriesPipeline stream from Jille's protocol, but carries only one
// request at a time. Sending a message on a stream is cheaper than a unary RPC.
//
// Invariant: it is either in peer.mu.stream or owned by one goroutine.
type appendStream struct {
	conn     *conn
	rpc      pb.RaftTransport_AppendEntriesPipelineClient
	ctx      context.Context
	cancel   context.CancelCauseFunc
	deadline *time.Timer // runs during a request and cancels the stream with errDeadline
	expiry   *time.Timer // closes the stream at streamAge if it is idle
	born     time.Time
	checked  bool // the identity of the responding member has been checked
}

var errDeadline = status.Error(codes.DeadlineExceeded, "the peer did not respond in time")

// append sends one request and waits for the response. If a reused stream fails, the server may
// have ended it because of its age, so append retries on a new stream. That is safe, because
// appends are idempotent.
func (p *peer) append(req *pb.AppendEntriesRequest) (*pb.AppendEntriesResponse, error) {
	if st := p.takeStream(); st != nil {
		resp, err := p.roundTrip(st, req)
		if err == nil || errors.Is(err, errDeadline) || p.t.ctx.Err() != nil {
			return resp, err
		}
	}
	for {
		st, err := p.openStream()
		if err != nil {
			return nil, err
		}
		resp, err := p.roundTrip(st, req)
		if !p.refused(laneLog, st.conn, err) {
			return resp, err
		}
	}
}

func (p *peer) openStream() (*appendStream, error) {
	c, err := p.conn(laneLog)
	if err != nil {
		return nil, err
	}
	st := &appendStream{conn: c, born: time.Now()}
	st.ctx, st.cancel = context.WithCancelCause(p.t.ctx)
	st.deadline = time.AfterFunc(p.t.cfg.Timeouts.Append, func() { st.cancel(errDeadline) })
	st.rpc, err = pb.NewRaftTransportClient(c).AppendEntriesPipeline(p.t.outgoing(st.ctx, p.id))
	if err != nil {
		err = p.failStream(st, err)
		p.done(c, false)
		return nil, err
	}
	p.ahead.forget()
	st.expiry = time.AfterFunc(streamAge, func() { p.expireStream(st) })
	return st, nil
}

// roundTrip takes ownership of st. It either makes st available to the next request or closes it.
func (p *peer) roundTrip(st *appendStream, req *pb.AppendEntriesRequest) (resp *pb.AppendEntriesResponse, err error) {
	defer func() { p.done(st.conn, err == nil) }()
	st.conn.appending.Add(1)
	defer st.conn.appending.Add(-1)
	st.deadline.Reset(p.t.cfg.Timeouts.Append)
	err = st.rpc.Send(prompt(req))
	if err == nil || err == io.EOF { // after io.EOF, Recv returns the reason
		resp, err = st.rpc.Recv()
	}
	if err == nil && !st.checked {
		if err = p.checkStream(st.rpc.Header()); err == nil {
			st.checked = true
		}
	}
	if err == io.EOF {
		err = status.Error(codes.Unavailable, "the peer ended the stream")
	}
	if err != nil {
		return nil, p.failStream(st, err)
	}
	if st.deadline.Stop() {
		p.putStream(st)
	} else { // the response arrived just as the deadline canceled the stream
		st.close()
	}
	return resp, nil
}

// checkStream calls checkAnswer for the header of a stream.
func (p *peer) checkStream(header metadata.MD, err error) error {
	if err != nil {
		return err
	}
	if err := p.t.checkAnswer(p.id, header); err != nil {
		return err
	}
	if id, present, _ := p.t.parseIdentity(header); present && len(id.Starts) > 0 {
		p.mu.Lock()
		p.mu.start = id.Starts[len(id.Starts)-1]
		p.mu.Unlock()
	}
	return nil
}

// failStream closes a stream and returns the reason for its failure.
func (p *peer) failStream(st *appendStream, err error) error {
	st.close()
	switch cause := context.Cause(st.ctx); {
	case p.t.ctx.Err() != nil:
		return context.Cause(p.t.ctx)
	case cause == errDeadline:
		p.missed(laneLog, st.conn, missesStream)
		return errDeadline
	}
	return err
}

// close releases the stream. If the stream was already canceled, the original cause is kept.
func (st *appendStream) close() {
	st.deadline.Stop()
	if st.expiry != nil {
		st.expiry.Stop()
	}
	st.cancel(context.Canceled)
}

// takeStream returns the idle stream, or nil.
func (p *peer) takeStream() *appendStream {
	p.mu.Lock()
	defer p.mu.Unlock()
	st := p.mu.stream
	p.mu.stream = nil
	if st != nil {
		st.conn.users++
	}
	return st
}

// putStream keeps st for the next request, unless it is too old, its connection has been replaced,
// or another stream is already being kept.
func (p *peer) putStream(st *appendStream) {
	p.mu.Lock()
	keep := !p.mu.closed && p.mu.stream == nil && p.mu.conns[laneLog] == st.conn && time.Since(st.born) < streamAge
	if keep {
		p.mu.stream = st
	}
	p.mu.Unlock()
	if !keep {
		st.close()
	}
}

// expireStream closes st if it is idle. If it is in use, putStream will check its age.
func (p *peer) expireStream(st *appendStream) {
	p.mu.Lock()
	idle := p.mu.stream == st
	if idle {
		p.mu.stream = nil
	}
	p.mu.Unlock()
	if idle {
		st.close()
	}
}
