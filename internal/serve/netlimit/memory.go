package netlimit

import (
	"context"
	"math"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// gRPC keeps two things in memory: incomplete requests, and responses that the client has not read
// yet. It limits neither their number nor their total size, and does not report how much memory
// they use. The code in this file estimates it: connections count all bytes that arrive and leave,
// and interceptors count the messages that handlers receive and return.

const (
	// maxUnfinished limits the total size of a listener's incomplete requests. If it is exceeded, the
	// connection with the largest share is closed.
	maxUnfinished = 64 << 20
	// maxUnread limits the total size of the responses that a listener's clients have not read yet. If
	// it is exceeded, the connection with the largest share is closed, unless its client is still
	// reading.
	maxUnread = 64 << 20
	// mostUnread is the default of Listener.MostUnread.
	mostUnread = 128 << 20
	// stalledAfter is how long a client can go without reading anything before it is considered
	// stalled. Even on a slow network, a client reads something in every round trip.
	stalledAfter = 500 * time.Millisecond
	// progressBytes is the minimum number of bytes that counts as progress. Responses to pings are
	// smaller.
	progressBytes = 1 << 10
	// relieveEvery limits how often relieve looks for a connection to close.
	relieveEvery = 10 * time.Millisecond
)

// byAddr finds a call's connection by its remote address. This works because gRPC passes on the
// net.Addr value that it received from the connection, which is a pointer in the case of TCP.
var byAddr sync.Map // net.Addr -> *conn

func connOf(ctx context.Context) *conn {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return nil
	}
	c, _ := byAddr.Load(p.Addr)
	found, _ := c.(*conn)
	return found
}

// Unary counts the messages of unary calls.
func Unary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	c := connOf(ctx)
	c.request(req)
	resp, err := next(ctx, req)
	if m, ok := resp.(proto.Message); ok && err == nil {
		if err := c.answer(m); err != nil {
			return nil, err // saves gRPC from wasting memory on encoding the response
		}
	}
	return resp, err
}

// Stream counts the messages of streams.
func Stream(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if c := connOf(s.Context()); c != nil {
		s = countedStream{s, c}
	}
	return next(srv, s)
}

type countedStream struct {
	grpc.ServerStream
	conn *conn
}

func (s countedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		s.conn.request(m)
	}
	return err
}

func (s countedStream) SendMsg(m any) error {
	if m, ok := m.(proto.Message); ok {
		if err := s.conn.answer(m); err != nil {
			return err
		}
	}
	return s.ServerStream.SendMsg(m)
}

// received counts bytes that have arrived. It assumes that they belong to incomplete requests.
func (c *conn) received(n int) {
	if !c.ready.Load() || !c.owner.counts.Load() {
		return
	}
	if c.unfinished.add(int64(n), int64(n)) && c.owner.unfinished.Add(int64(n)) > maxUnfinished {
		c.owner.relieve(maxUnfinished, func(c *conn) *backlog { return &c.unfinished }, func(_ *conn, total int64) bool { return total > maxUnfinished })
	}
}

// request subtracts a request that has arrived in full. The size of its frames and headers is
// unknown, so request makes a generous estimate.
func (c *conn) request(m any) {
	if c == nil {
		return
	}
	if !c.owner.counts.Load() {
		c.owner.counts.Store(true)
	}
	n := int64(math.MaxInt64) // the size of other message types is unknown, so subtract everything
	if m, ok := m.(proto.Message); ok {
		size := int64(proto.Size(m))
		n = size + size/64 + 1<<10
	}
	c.owner.unfinished.Add(-c.unfinished.take(n))
}

var errClosed = status.Error(codes.Unavailable, "the connection is closed")

// answer counts a message that is about to be sent. It returns an error if the connection is closed
// or the message is too large.
func (c *conn) answer(m proto.Message) error {
	if c == nil {
		return nil
	}
	n := int64(proto.Size(m))
	if n > c.owner.MostUnread {
		return status.Errorf(codes.ResourceExhausted, "the response has %d bytes, but the server sends at most %d: request less at a time", n, c.owner.MostUnread)
	}
	// The client also sends acknowledgements and pings. Subtract these bytes, because they do not
	// belong to requests.
	c.owner.unfinished.Add(-c.unfinished.take(128 + n/64))
	if c.unread.size() == 0 {
		// The client had nothing to read until now. gRPC first encodes the response, which takes up to 10
		// ns for each byte.
		c.moved.Store(c.owner.now() + 10*n)
	}
	memory := bufferBytes(n)
	if !c.unread.add(n, memory) {
		return errClosed
	}
	if c.owner.unread.Add(memory) > maxUnread {
		stalled := c.owner.now() - int64(stalledAfter)
		c.owner.relieve(maxUnread, func(c *conn) *backlog { return &c.unread }, func(c *conn, total int64) bool {
			return total > c.owner.MostUnread || total > maxUnread && c.moved.Load() <= stalled
		})
	}
	return nil
}

// bufferBytes returns how much memory gRPC's buffer pool uses for a message of n bytes. The pool
// has no buffers with sizes between 32 KiB and 1 MiB.
func bufferBytes(n int64) int64 {
	if n > 32<<10 {
		return max(n, 1<<20)
	}
	return n
}

// wrote reduces the size of the unread responses by n bytes, which have just been written. These
// bytes include framing, so wrote subtracts slightly more than was counted.
func (c *conn) wrote(n int) {
	if n >= progressBytes {
		c.moved.Store(c.owner.now())
	}
	c.owner.unread.Add(-c.unread.take(int64(n)))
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

// end empties the backlog for good, and returns how much memory it took up.
func (b *backlog) end() int64 {
	b.mu.Lock()
	b.ended = true
	b.mu.Unlock()
	return b.take(math.MaxInt64)
}

// relieve closes the connection with the largest backlog among those for which may returns true. It
// computes the total itself, because the listener's counters still include connections that are
// being closed. If it relied on those counters, it could close an innocent connection.
//
// It spares connections that have no more than an equal share of limit. Closing one would not help, and every
// connection looks stalled when the process has paused.
func (l *Listener) relieve(limit int64, of func(*conn) *backlog, may func(c *conn, total int64) bool) {
	now, last := l.now(), l.looked.Load()
	if now-last < int64(relieveEvery) || !l.looked.CompareAndSwap(last, now) {
		return
	}
	var worst *conn
	var total int64
	l.mu.Lock()
	most := limit / int64(max(1, len(l.conns)))
	for c := range l.conns {
		total += of(c).size()
	}
	for c := range l.conns {
		if n := of(c).size(); n > most && may(c, total) {
			worst, most = c, n
		}
	}
	l.mu.Unlock()
	if worst != nil {
		worst.Close()
	}
}

var _ net.Conn = (*conn)(nil)
