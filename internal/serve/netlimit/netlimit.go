// Package netlimit limits the resources that a listener's connections can use: the file descriptors
// of clients that connect but send nothing, and the memory taken up by incomplete requests and
// unread responses.
package netlimit

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/rlimit"
)

// Listener accepts every connection, and closes another one if there are too many. That is the one that
// has been silent the longest. If more than an eighth of the connections have not completed their
// handshake, which takes a legitimate client only milliseconds, it is one of those. A gRPC client
// reconnects when necessary.
type Listener struct {
	net.Listener
	// MostUnread is the total size of unread responses above which the connection with the largest
	// share is closed even if its client is still reading. A single larger response is refused. Change
	// it before the first call of Accept.
	MostUnread int64
	limit      int
	born       time.Time // all times are durations since this time

	counts     atomic.Bool  // whether the server uses the interceptors
	unfinished atomic.Int64 // total size for all connections
	unread     atomic.Int64 // total size for all connections
	looked     atomic.Int64 // when relieve last ran
	mu         sync.Mutex   // protects conns
	conns      map[*conn]struct{}
}

// New returns a Listener that accepts connections from l and keeps at most limit of them open. If
// limit is not positive, DefaultLimit is used.
func New(l net.Listener, limit int) *Listener {
	if limit <= 0 {
		limit = DefaultLimit()
	}
	return &Listener{Listener: l, MostUnread: mostUnread, limit: limit, born: time.Now(), conns: make(map[*conn]struct{})}
}

// DefaultLimit returns a quarter of the number of files that the process may open, but at least 16
// and at most 10,000. The rest is left for the store's own files and for outgoing connections.
func DefaultLimit() int { return max(16, min(rlimit.OpenFiles()/4, 10_000)) }

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: raw, owner: l}
	c.heard.Store(l.now())
	byAddr.Store(raw.RemoteAddr(), c)
	l.mu.Lock()
	var quiet *conn
	if len(l.conns) >= l.limit {
		quiet = l.quietestLocked()
		delete(l.conns, quiet)
	}
	l.conns[c] = struct{}{}
	l.mu.Unlock()
	if quiet != nil {
		quiet.Close()
	}
	return c, nil
}

func (l *Listener) now() int64 { return int64(time.Since(l.born)) }

// quietestLocked returns the connection to close. A few handshakes count like any other connection, because
// clients that connect at the same time would otherwise close each other's.
func (l *Listener) quietestLocked() *conn {
	var quiet, quietShaking *conn
	shaking := 0
	for c := range l.conns {
		quiet = c.quieter(quiet)
		if !c.ready.Load() {
			quietShaking, shaking = c.quieter(quietShaking), shaking+1
		}
	}
	if shaking > l.limit/8 {
		return quietShaking
	}
	return quiet
}

type conn struct {
	net.Conn
	owner      *Listener
	ready      atomic.Bool  // whether the handshake is complete
	heard      atomic.Int64 // when something was last read
	unfinished backlog      // incomplete requests
	unread     backlog      // responses that have not been written yet
	moved      atomic.Int64 // when the client last read part of the responses
}

// quieter returns the connection that has been silent for longer. other may be nil.
func (c *conn) quieter(other *conn) *conn {
	if other == nil || c.heard.Load() < other.heard.Load() {
		return c
	}
	return other
}

// SetDeadline notices when the handshake is complete: gRPC sets a deadline for the handshake, and
// removes it afterwards.
func (c *conn) SetDeadline(t time.Time) error {
	if t.IsZero() {
		c.ready.Store(true)
	}
	return c.Conn.SetDeadline(t)
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.heard.Store(c.owner.now())
		c.received(n)
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.wrote(n)
	return n, err
}

func (c *conn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.conns, c)
	c.owner.mu.Unlock()
	byAddr.CompareAndDelete(c.Conn.RemoteAddr(), c)
	c.owner.unread.Add(-c.unread.end())
	c.owner.unfinished.Add(-c.unfinished.end())
	return c.Conn.Close()
}
