package transport

import (
	"context"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// A conn is a ClientConn that closes quickly. gRPC's own Close waits up to five seconds to send a
// GOAWAY frame if the peer does not accept any data, which is likely if the connection is being
// closed because it is broken. conn therefore closes the underlying connection first.
type conn struct {
	*grpc.ClientConn
	connectTimeout time.Duration             // for each attempt, including the handshakes
	lost           func()                    // called when an underlying connection has ended, unless Close has ended it
	appending      atomic.Int32              // appends that wait for their response
	received       atomic.Bool               // bytes have arrived since the last missed deadline
	passed         atomic.Pointer[time.Time] // when the latest probe that was answered began; may be nil

	// Guarded by peer.mu:
	misses   int       // consecutive missed deadlines
	missedAt time.Time // of the latest that was counted
	users    int       // RPCs in progress
	retired  bool      // close once the last RPC has ended
	begun    time.Time // when it was created
	// expires is when the first of the connection's two certificates expires. renewAt is when the
	// connection should be replaced. Both are zero without TLS.
	expires, renewAt time.Time

	mu struct {
		sync.Mutex
		closed bool
		raw    map[*rawConn]struct{} // open connections: usually one, or two while gRPC is replacing one
	}
}

// open sets up c as a connection to addr. It does not dial until the first RPC starts.
func (c *conn) open(addr string, dial func(context.Context, string) (net.Conn, error), opts []grpc.DialOption) (err error) {
	c.mu.raw = make(map[*rawConn]struct{})
	opts = append([]grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		raw, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return c.track(raw)
	})}, opts...)
	c.ClientConn, err = grpc.NewClient("passthrough:///"+url.PathEscape(addr), opts...)
	return err
}

// connectTrips is the number of round trips of a request that includes the handshakes of TCP and TLS.
const connectTrips = 3

// trips returns how many allowances of a busy process a request on c needs. c may be nil.
func (c *conn) trips() int {
	if c != nil && c.GetState() == connectivity.Ready {
		return 1
	}
	return connectTrips
}

// passedSince reports whether a probe has come through that began after t, so that nothing sent at t blocks c. c may be nil.
func (c *conn) passedSince(t time.Time) bool {
	return c != nil && after(c.passed.Load(), t)
}

func (c *conn) track(raw net.Conn) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		_ = raw.Close()
		return nil, net.ErrClosed
	}
	r := &rawConn{Conn: raw, owner: c}
	c.mu.raw[r] = struct{}{}
	return r, nil
}

// Close ends all RPCs on the connection. Further calls do nothing.
func (c *conn) Close() {
	c.mu.Lock()
	c.mu.closed = true
	raw := c.mu.raw
	c.mu.raw = nil
	c.mu.Unlock()
	for r := range raw {
		_ = r.Conn.Close()
	}
	_ = c.ClientConn.Close() // fails only if it is already closed
}

// rawConn tells its owner when bytes arrive, and when gRPC closes it.
type rawConn struct {
	net.Conn
	owner *conn
}

func (r *rawConn) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	if n > 0 {
		r.owner.received.Store(true)
	}
	return n, err
}

func (r *rawConn) Close() error {
	r.owner.mu.Lock()
	_, open := r.owner.mu.raw[r]
	delete(r.owner.mu.raw, r)
	r.owner.mu.Unlock()
	if open {
		r.owner.lost()
	}
	return r.Conn.Close()
}
