package netlimit

import (
	"context"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// gRPC keeps two things in memory: incomplete requests, and responses that the client has not read
// yet. It limits neither their number nor their total size, and does not report how much memory
// they use. The code in this file estimates it: connections count all bytes that arrive and leave,
// and interceptors count the messages that handlers receive and return.

const (
	// mostBurst is the default of Listener.Burst.
	mostBurst = 256 << 20
	// progressBytes is the minimum number of bytes that counts as progress. Pings and their responses are
	// smaller.
	progressBytes = 1 << 10
	// relieveEvery limits how often a listener compares its connections.
	relieveEvery = 10 * time.Millisecond
)

// unary counts the messages of a unary call. c may be nil.
func (c *conn) unary(ctx context.Context, req any, next grpc.UnaryHandler) (any, error) {
	c.header(ctx)
	c.request(ctx, req)
	resp, err := next(ctx, req)
	if m, ok := resp.(proto.Message); ok && err == nil {
		if err := c.send(ctx, m); err != nil {
			return nil, err // saves gRPC from wasting memory on encoding the response
		}
	}
	return resp, err
}

// stream returns a stream that counts the messages of s. c may be nil.
func (c *conn) stream(s grpc.ServerStream) grpc.ServerStream {
	if c == nil {
		return s
	}
	c.header(s.Context())
	return countedStream{s, c}
}

type countedStream struct {
	grpc.ServerStream
	conn *conn
}

func (s countedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		s.conn.request(s.Context(), m)
	}
	return err
}

func (s countedStream) SendMsg(m any) error {
	if m, ok := m.(proto.Message); ok {
		if err := s.conn.send(s.Context(), m); err != nil {
			return err
		}
	} else { // its size is unknown, but the client's acknowledgements must not count as requests
		s.conn.owner.unfinished.Add(-s.conn.unfinished.take(progressBytes))
	}
	return s.ServerStream.SendMsg(m)
}

// HTTPState is an http.Server's ConnState. It limits the incomplete requests of HTTP/1 like those of gRPC.
func HTTPState(raw net.Conn, state http.ConnState) {
	switch c := find(raw.LocalAddr(), raw.RemoteAddr()); {
	case c == nil:
	case state == http.StateNew:
		c.foreign.Store(false)
		c.counted.Store(true)
		c.owner.counts.Store(true)
	case state == http.StateIdle:
		c.owner.unfinished.Add(-c.unfinished.take(math.MaxInt64))
	}
}

// backlog is the total size of a connection's pending messages.
type backlog struct {
	mu     sync.Mutex // protects the fields below
	bytes  int64      // size on the wire
	memory int64      // estimated size in memory
	ended  bool       // the connection is closed, and nothing more is counted
}

// add adds a message to the backlog. It returns false if the connection is closed.
func (b *backlog) add(bytes, memory int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ended {
		return false
	}
	b.bytes += bytes
	b.memory += memory
	return true
}

// take removes the given number of bytes from the backlog, or all of them if there are fewer. It
// returns how much memory they took up.
func (b *backlog) take(bytes int64) (memory int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if bytes >= b.bytes {
		memory, b.bytes, b.memory = b.memory, 0, 0
		return memory
	}
	memory = int64(float64(b.memory) / float64(b.bytes) * float64(bytes))
	b.bytes -= bytes
	b.memory -= memory
	return memory
}

func (b *backlog) size() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.memory
}

func (b *backlog) onWire() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes
}

// end empties the backlog for good, and returns how much memory it took up.
func (b *backlog) end() int64 {
	b.mu.Lock()
	b.ended = true
	b.mu.Unlock()
	return b.take(math.MaxInt64)
}

var _ net.Conn = (*conn)(nil)
