package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/serve/service"
	"github.com/replkv/replkv/internal/testkit/kvtest"
)

// world is an in-memory network of named servers.
type world struct {
	mu        sync.Mutex // protects the field below
	listeners map[string]*bufconn.Listener
}

func newWorld() *world { return &world{listeners: map[string]*bufconn.Listener{}} }

var errRefused = errors.New("connection refused")

// dial connects to the server with the given name. Connections to "hole" never succeed, and
// connections to "busy" are slow.
func (w *world) dial(ctx context.Context, name string) (net.Conn, error) {
	switch name {
	case "hole":
		<-ctx.Done()
		return nil, ctx.Err()
	case "busy":
		if wait.Pause(ctx, nil, 2*connectTimeout); ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	w.mu.Lock()
	l := w.listeners[name]
	w.mu.Unlock()
	if l == nil {
		return nil, errRefused
	}
	return l.DialContext(ctx)
}

// serve starts a server with the given name. stop stops it immediately.
func (w *world) serve(t *testing.T, name string, b service.Backend, opts ...grpc.ServerOption) (stop func()) {
	t.Helper()
	srv := grpc.NewServer(opts...)
	if b != nil {
		if err := errors.Join(service.Register(srv, b, service.Options{}), service.RegisterAdmin(srv, b, service.Options{})); err != nil {
			t.Fatal(err)
		}
	}
	l := bufconn.Listen(1 << 20)
	w.mu.Lock()
	w.listeners[name] = l
	w.mu.Unlock()
	served := make(chan struct{})
	go func() { defer close(served); srv.Serve(l) }()
	var once sync.Once
	stop = func() {
		once.Do(func() {
			w.mu.Lock()
			if w.listeners[name] == l {
				delete(w.listeners, name)
			}
			w.mu.Unlock()
			srv.Stop()
			<-served
		})
	}
	t.Cleanup(stop)
	return stop
}

// client returns a client for the named servers. cfg may contain further settings.
func (w *world) client(t *testing.T, cfg Config, names ...string) *Client {
	t.Helper()
	plain := len(cfg.DialOptions) == 0
	for _, n := range names {
		cfg.Endpoints = append(cfg.Endpoints, "passthrough:///"+n)
	}
	cfg.Insecure = cfg.TLS == nil
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithContextDialer(w.dial))
	c, err := Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if plain { // the dialer only stands in for the network
		c.reads.keys = nil
		c.writes.keys = nil
		c.loads.keys = nil
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// one returns a client that is connected to a single server with a new fake store.
func one(t *testing.T, cfg Config) (*Client, *kvtest.Fake) {
	t.Helper()
	w, f := newWorld(), kvtest.NewFake()
	w.serve(t, "a", f)
	return w.client(t, cfg, "a"), f
}
