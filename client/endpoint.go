package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/dial"
)

// Proxies allow about 100 streams on a connection, and further calls wait. So the connection for calls carries only a few
// long streams. The others get connections of their own, with a little room for probes.
const mainStreams, sideStreams = 8, 96

// endpoint is one address. That may be a member's, or lead to any member through a balancer, so a new connection may
// work where an old one does not.
type endpoint struct {
	addr  string
	tls   bool
	proxy string // see dial.Proxy
	opts  []grpc.DialOption

	mu      sync.Mutex // protects the fields below
	main    *link
	links   []*link // all that are open, including main
	closed  bool
	triedAt time.Time // when reconnect has last dialed; in the future while it runs
}

func newEndpoint(addr string, cfg *Config, opts []grpc.DialOption) (e *endpoint, err error) {
	e = &endpoint{addr: addr, tls: cfg.TLS != nil, opts: opts}
	if len(cfg.DialOptions) == 0 { // those may have a dialer
		e.proxy = dial.Proxy(addr)
	}
	e.main, err = e.dialLocked()
	return e, err
}

// anyAddress makes gRPC try the addresses of a name in a random order.
var anyAddress = grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"pick_first":{"shuffleAddressList":true}}]}`)

// dialLocked adds a link. It does not connect yet.
func (e *endpoint) dialLocked() (*link, error) {
	opts := e.opts
	if e.main != nil {
		opts = append([]grpc.DialOption{anyAddress}, opts...) // Config.DialOptions may override it
	}
	conn, err := grpc.NewClient(dial.Target(e.addr), opts...)
	if err != nil {
		return nil, err
	}
	l := &link{e: e, conn: conn, rpc: services{KVClient: replkvv1.NewKVClient(conn), LeaseClient: replkvv1.NewLeaseClient(conn), ClusterClient: replkvv1.NewClusterClient(conn)}}
	e.links = append(e.links, l)
	return l, nil
}

// link returns the link for calls.
func (e *endpoint) link() *link {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.main
}

// hold keeps a link open, and a place on it for a stream.
type hold struct {
	*link
	stream, kept bool
}

// take returns a link for a call or a stream. The caller must release it.
func (e *endpoint) take(stream bool) *hold {
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.main
	if stream && l.streams >= mainStreams && !e.closed {
		if i := slices.IndexFunc(e.links, func(l *link) bool { return l != e.main && !l.retired && l.streams < sideStreams }); i >= 0 {
			l = e.links[i]
		} else if side, err := e.dialLocked(); err == nil { // it has worked for main
			l = side
		}
	}
	if l.calls++; stream {
		l.streams++
	}
	return &hold{link: l, stream: stream}
}

// keep makes the hold of an attempt outlast that. The caller must release it.
func (h *hold) keep() *hold {
	h.kept = true
	return &hold{link: h.link, stream: h.stream}
}

// release accepts nil.
func (h *hold) release() {
	if h == nil || h.kept {
		return
	}
	h.kept = true
	h.e.change(func() {
		if h.calls--; h.stream {
			h.streams--
		}
	})
}

// change calls fn with e.mu held, and then closes the links that are no longer needed.
func (e *endpoint) change(fn func()) {
	var unused []*link
	e.mu.Lock()
	fn()
	e.links = slices.DeleteFunc(e.links, func(l *link) bool {
		if l.retired && l.calls == 0 && l != e.main {
			unused = append(unused, l)
			return true
		}
		return false
	})
	e.mu.Unlock()
	for _, l := range unused {
		l.conn.Close()
	}
}

// retire makes further calls use a new connection instead of l. Those in progress go on.
func (l *link) retire() {
	e := l.e
	e.change(func() {
		if l == e.main && !e.closed {
			if fresh, err := e.dialLocked(); err == nil {
				e.main = fresh
			}
		}
		l.retired = true
	})
}

// reconnectPause is the least time between two attempts of reconnect.
const reconnectPause = time.Second

// reconnect looks for a link that works, after old has not. It returns true if calls use one from now on. It goes on after the
// caller has given up, until stop is done, so that calls with short deadlines get a working link, too.
func (e *endpoint) reconnect(stop context.Context, old *link, patience time.Duration) bool {
	if main := e.link(); main != old {
		if old.retire(); main.works(stop, patience) {
			return true
		}
	}
	var fresh *link
	e.change(func() {
		if !e.closed && time.Since(e.triedAt) >= reconnectPause {
			if fresh, _ = e.dialLocked(); fresh != nil {
				fresh.calls, fresh.retired, e.triedAt = 1, true, time.Now().Add(connectPatience)
			}
		}
	})
	if fresh == nil {
		return false
	}
	works := fresh.works(stop, connectPatience)
	e.change(func() {
		if fresh.calls, e.triedAt = 0, time.Now(); works {
			e.main.retired, e.main, fresh.retired = true, fresh, false
		}
	})
	return works
}

func (e *endpoint) close() error {
	var all []*link
	e.change(func() { all, e.links, e.closed = e.links, nil, true })
	var errs []error
	for _, l := range all {
		errs = append(errs, l.conn.Close())
	}
	return errors.Join(errs...)
}
