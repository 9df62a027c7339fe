// Package dial opens TCP connections to members, whose names may resolve slowly, to stale addresses,
// or to several addresses of which only one is right.
package dial

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"time"
)

const (
	// tcpUserTimeout is how long sent data may remain unacknowledged before TCP closes the connection.
	// Together with keep-alive probes on idle connections, it detects peers that have disappeared.
	tcpUserTimeout = 10 * time.Second
	// headStart is how long an address has to itself before the next one is tried too.
	headStart = 300 * time.Millisecond
)

// Dialer opens connections. It is safe for concurrent use.
type Dialer struct{ names names }

// New returns a Dialer. Its look-ups end when life is done.
func New(life context.Context) *Dialer {
	return &Dialer{names{life: life, lookUp: net.DefaultResolver.LookupIPAddr, by: map[string]*name{}}}
}

// Dial connects to addr, which has the form host:port. If the host has several addresses, each call
// begins with the next one, because the caller may have found the wrong server at the last one.
func (d *Dialer) Dial(ctx context.Context, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return connect(ctx, addr)
	}
	ips, err := d.names.resolve(ctx, host, port)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return connectAny(ctx, ips, port)
}

func connect(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3},
		Control:         setUserTimeout,
	}
	return d.DialContext(ctx, "tcp", addr)
}

// connectAny returns the first connection that succeeds, or the first error. ips must not be empty.
func connectAny(ctx context.Context, ips []net.IPAddr, port string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first error
	for open := 0; open > 0 || len(ips) > 0; {
		var next <-chan time.Time
		if len(ips) > 0 {
			addr := net.JoinHostPort(ips[0].String(), port)
			ips, open, next = ips[1:], open+1, time.After(headStart)
			go func() {
				conn, err := connect(ctx, addr)
				select {
				case results <- result{conn, err}:
				case <-returned:
					if err == nil {
						conn.Close()
					}
				}
			}()
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			open, first = open-1, cmp.Or(first, r.err)
		}
	}
	return nil, first
}
