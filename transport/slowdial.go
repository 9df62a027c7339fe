package transport

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/connectivity"
)

// An attempt to connect is repeated after connectTimeout, because TCP waits longer and longer for
// an answer, which would delay the recovery from a partition. If Config.Dial or a handshake takes
// longer, no such attempt can succeed. So once one has run out of time, the lane also gets a
// connection with a long timeout, and uses whichever is ready first.
const (
	connectTimeout     = 2 * time.Second
	slowConnectTimeout = time.Minute
)

// dialer returns the function with which c dials.
func (p *peer) dialer(l lane, c *conn) func(context.Context, string) (net.Conn, error) {
	return func(attempt context.Context, addr string) (net.Conn, error) {
		context.AfterFunc(attempt, func() { // gRPC ends the context after the handshakes
			if deadline, ok := attempt.Deadline(); ok && !time.Now().Before(deadline) {
				p.mu.Lock()
				defer p.mu.Unlock()
				p.dialSlowlyLocked(l, c)
			}
		})
		began := time.Now()
		raw, err := p.t.cfg.Dial(attempt, addr)
		p.dialed(began, err)
		return raw, err
	}
}

// dialSlowlyLocked is called when c has run out of time. If c is the lane's connection and is not
// ready, it starts the lane's slow one.
func (p *peer) dialSlowlyLocked(l lane, c *conn) {
	if p.mu.conns[l] != c || c.GetState() == connectivity.Ready {
		return
	}
	if p.mu.slow[l] == nil {
		slow, err := p.dialLocked(l, slowConnectTimeout)
		if err != nil {
			return // the lane's next connection reports it
		}
		p.mu.slow[l] = slow
	}
	p.mu.slow[l].Connect()
}

// firstReadyLocked returns the lane's connection or its slow one, if either is ready. The lane
// keeps only that one. The caller must close idle unless it is nil.
func (p *peer) firstReadyLocked(l lane) (ready, idle *conn) {
	c, slow := p.mu.conns[l], p.mu.slow[l]
	switch {
	case c != nil && c.GetState() == connectivity.Ready:
		p.mu.slow[l] = nil
		return c, slow
	case slow.GetState() != connectivity.Ready:
		return nil, nil
	case c != nil:
		idle = p.retireLocked(c)
	}
	p.mu.conns[l], p.mu.slow[l] = slow, nil
	return slow, idle
}
