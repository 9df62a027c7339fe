// Package dial opens TCP connections to members, whose names may resolve slowly, to stale
// addresses, or to several addresses of which only one is right. reason.go finds out why a
// connection has failed, listen.go waits for a machine's own address, mount.go checks the servers
// that accept connections, and systemd.go sends to the service manager.
//
// Packages transport and client dial with it. Membership, the health status and the commands use its
// reasons to explain a failure.
package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

const (
	// tcpUserTimeout is how long sent data may remain unacknowledged before TCP closes the
	// connection. Together with keep-alive probes on idle connections, it detects peers that have
	// disappeared.
	tcpUserTimeout = 10 * time.Second
	// headStart is how long an address has to itself before the next one is tried too.
	headStart = 300 * time.Millisecond
)

var errNoAddress = errors.New("it has no address at the moment; another member may have taken it")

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
	if strings.HasSuffix(host, ".invalid") { // a placeholder, which no name server must see
		return nil, errNoAddress
	}
	ips, err := d.names.resolve(ctx, host, port)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return connectAny(ctx, ips, port)
}

// LookUp returns the addresses that host:port resolves to, in no particular order.
func (d *Dialer) LookUp(ctx context.Context, addr string) (addrs []string, err error) {
	host, port, _ := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); notIP == nil {
		return []string{addr}, nil
	}
	ips, err := d.names.resolve(ctx, host, port)
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip.String(), port))
	}
	return addrs, err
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
	return wait.First(ctx, len(ips), headStart, func(ctx context.Context, i int) (net.Conn, error) {
		return connect(ctx, net.JoinHostPort(ips[i].String(), port))
	})
}
