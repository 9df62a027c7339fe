// Package memnet is an in-memory network for tests. It provides listeners, dialers and stream
// connections between named hosts, and simulates cuts (including one-way cuts), delays, jitter,
// bandwidth limits, the loss of large packets, resets and killed hosts. It takes the place of TCP
// underneath real gRPC.
//
// It starts no goroutines and only waits on channels and timers, so it can run in a
// testing/synctest bubble with a fake clock. Buffers are limited: a writer blocks if the other end
// does not read.
//
// As with TCP, a cut holds data back rather than losing it. The connection hangs and resumes after
// Heal. A dial across a cut hangs until its ctx is done. A cut also holds back the end of a stream,
// and the reset caused by killing a host.
package memnet

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// Network connects hosts. A host is the part of an address before the colon. Hosts do not have to
// be created; any name works. All methods are safe for concurrent use.
type Network struct {
	mu struct {
		sync.Mutex
		listeners map[string]*listener
		paths     map[path]pathState
		dead      map[string]bool
		links     []*link // open connections in order of creation
		nextPort  int
		changed   chan struct{} // closed and replaced after any change that may affect a dial
	}
}

// A path is one direction between two hosts.
type path struct{ from, to string }

type pathState struct {
	cut    bool
	delay  time.Duration
	jitter time.Duration
	rate   int // bytes per second; 0 means no limit
	mtu    int // the longest write that arrives; 0 means no limit
}

// New returns a network without faults.
func New() *Network {
	n := &Network{}
	n.mu.listeners = make(map[string]*listener)
	n.mu.paths = make(map[path]pathState)
	n.mu.dead = make(map[string]bool)
	n.mu.changed = make(chan struct{})
	return n
}

// Listen listens at addr, which has the form "host" or "host:port".
func (n *Network) Listen(addr string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.mu.dead[host(addr)]:
		return nil, opError("listen", addr, syscall.ENETDOWN)
	case n.mu.listeners[addr] != nil:
		return nil, opError("listen", addr, syscall.EADDRINUSE)
	}
	l := newListener(n, addr)
	n.mu.listeners[addr] = l
	n.changedLocked()
	return l, nil
}

// Dialer returns a function that dials from the given host.
func (n *Network) Dialer(from string) func(ctx context.Context, addr string) (net.Conn, error) {
	from = host(from)
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := n.dial(ctx, from, addr)
		if err != nil {
			return nil, opError("dial", addr, err)
		}
		return c, nil
	}
}

// dial waits until a round trip between the hosts is possible.
func (n *Network) dial(ctx context.Context, from, addr string) (net.Conn, error) {
	to := host(addr)
	for {
		n.mu.Lock()
		there, back, changed := n.mu.paths[path{from, to}], n.mu.paths[path{to, from}], n.mu.changed
		dead := n.mu.dead[from]
		n.mu.Unlock()
		switch {
		case dead:
			return nil, syscall.ENETDOWN
		case there.cut || back.cut:
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, dialError(ctx)
			}
		}
		if err := sleep(ctx, there.delay+back.delay); err != nil {
			return nil, err
		}
		return n.connect(ctx, from, addr)
	}
}

// connect creates the connection and adds it to the listener's queue.
func (n *Network) connect(ctx context.Context, from, addr string) (net.Conn, error) {
	n.mu.Lock()
	l := n.mu.listeners[addr]
	if l == nil || n.mu.dead[from] || n.mu.dead[host(addr)] {
		n.mu.Unlock()
		return nil, syscall.ECONNREFUSED
	}
	n.mu.nextPort++
	k := n.newLinkLocked(fmt.Sprintf("%s:%d", from, 49152+n.mu.nextPort), addr)
	n.mu.Unlock()
	select {
	case l.backlog <- k.ends[1]:
		if !l.isClosed() {
			return k.ends[0], nil
		}
	case <-l.closed:
	case <-ctx.Done():
		k.reset(syscall.ECONNABORTED)
		return nil, dialError(ctx)
	}
	k.reset(syscall.ECONNREFUSED)
	return nil, syscall.ECONNREFUSED
}

// Cut holds back all data from one host to another until Heal is called, including data on
// connections made later.
func (n *Network) Cut(from, to string) {
	n.update(func() { n.setLocked(from, to, func(s *pathState) { s.cut = true }) })
}

// Partition cuts all paths between hosts in different groups, in both directions, and restores the
// paths within each group. Hosts that are not in any group are unaffected.
func (n *Network) Partition(groups ...[]string) {
	n.update(func() {
		for i, a := range groups {
			for j, b := range groups {
				for _, from := range a {
					for _, to := range b {
						n.setLocked(from, to, func(s *pathState) { s.cut = i != j })
					}
				}
			}
		}
	})
}

// Isolate cuts all paths between h and every other known host.
func (n *Network) Isolate(h string) {
	n.update(func() {
		for _, other := range n.hostsLocked() {
			if other != host(h) {
				n.setLocked(h, other, func(s *pathState) { s.cut = true })
				n.setLocked(other, h, func(s *pathState) { s.cut = true })
			}
		}
	})
}

// Heal ends all cuts and delivers the data that was held back. Delays, jitter and rates remain.
func (n *Network) Heal() {
	n.update(func() {
		for p := range n.mu.paths {
			n.setLocked(p.from, p.to, func(s *pathState) { s.cut = false })
		}
	})
}

// Delay makes all data written from now on arrive d later.
func (n *Network) Delay(from, to string, d time.Duration) {
	n.update(func() { n.setLocked(from, to, func(s *pathState) { s.delay = d }) })
}

// Jitter adds a random delay of up to d to the one set by Delay. As with TCP, the data on a
// connection stays in order.
func (n *Network) Jitter(from, to string, d time.Duration) {
	n.update(func() { n.setLocked(from, to, func(s *pathState) { s.jitter = d }) })
}

// Rate limits each connection to this many bytes per second in the given direction. 0 means no
// limit.
func (n *Network) Rate(from, to string, bytes int) {
	n.update(func() { n.setLocked(from, to, func(s *pathState) { s.rate = bytes }) })
}

// MTU loses large packets in the given direction, like a path whose MTU is lower than its ends
// assume. A write of more than this many bytes does not arrive until the limit is raised, nor does
// later data on the same connection. 0 means no limit. Heal does not change the limit.
func (n *Network) MTU(from, to string, bytes int) {
	n.update(func() { n.setLocked(from, to, func(s *pathState) { s.mtu = bytes }) })
}

// Drop resets all connections between two hosts at both ends.
func (n *Network) Drop(a, b string) {
	for _, k := range n.linksOf(a) {
		if k.between(host(a), host(b)) {
			k.reset(syscall.ECONNRESET)
		}
	}
}

// Kill simulates a SIGKILL of a host's process. Its listeners close and its connections fail
// immediately. The other ends are notified immediately, or after Heal if the path is cut. The host
// can neither listen nor dial until Revive is called.
func (n *Network) Kill(h string) {
	h = host(h)
	var closing []*listener
	n.update(func() {
		n.mu.dead[h] = true
		silence(n.mu.links, h)
		for addr, l := range n.mu.listeners {
			if host(addr) == h {
				closing = append(closing, l)
			}
		}
	})
	for _, l := range closing {
		_ = l.Close()
	}
	for _, k := range n.linksOf(h) {
		k.kill(h)
	}
}

// Revive allows a killed host to listen and dial again.
func (n *Network) Revive(h string) {
	n.update(func() { delete(n.mu.dead, host(h)) })
}

func (n *Network) update(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	n.changedLocked()
}

func (n *Network) changedLocked() {
	close(n.mu.changed)
	n.mu.changed = make(chan struct{})
}

// setLocked changes a path and the open connections that use it.
func (n *Network) setLocked(from, to string, change func(*pathState)) {
	p := path{host(from), host(to)}
	s := n.mu.paths[p]
	change(&s)
	n.mu.paths[p] = s
	for _, k := range n.mu.links {
		k.set(p, s)
	}
}

func (n *Network) hostsLocked() []string {
	seen := make(map[string]bool)
	for p := range n.mu.paths {
		seen[p.from], seen[p.to] = true, true
	}
	for addr := range n.mu.listeners {
		seen[host(addr)] = true
	}
	for _, k := range n.mu.links {
		seen[k.ends[0].host], seen[k.ends[1].host] = true, true
	}
	var hosts []string
	for h := range seen {
		hosts = append(hosts, h)
	}
	return hosts
}

func (n *Network) linksOf(h string) (links []*link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, k := range n.mu.links {
		if k.ends[0].host == host(h) || k.ends[1].host == host(h) {
			links = append(links, k)
		}
	}
	return links
}

func (n *Network) forget(k *link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.Index(n.mu.links, k); i >= 0 {
		n.mu.links = slices.Delete(n.mu.links, i, i+1)
	}
}

// Conns returns the number of open connections, so that tests can check for leaks.
func (n *Network) Conns() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.mu.links)
}

func host(addr string) string {
	if h, _, err := net.SplitHostPort(addr); err == nil {
		return h
	}
	return addr
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	if wait.Pause(ctx, nil, d) != nil {
		return dialError(ctx)
	}
	return nil
}

// dialError returns the error that net.Dialer returns when ctx has ended.
func dialError(ctx context.Context) error {
	if ctx.Err() == context.DeadlineExceeded {
		return os.ErrDeadlineExceeded
	}
	return ctx.Err()
}

func opError(op, addr string, err error) error {
	return &net.OpError{Op: op, Net: "mem", Addr: Addr(addr), Err: err}
}

// Addr is the address of a host on the network.
type Addr string

// Network returns "mem".
func (Addr) Network() string { return "mem" }

func (a Addr) String() string { return string(a) }
