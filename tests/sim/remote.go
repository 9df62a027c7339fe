package sim

import (
	"context"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	remote "github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
)

// remotes contains the remote clients and the servers that the members run for them.
type remotes struct {
	r       *run
	servers map[int]*grpc.Server // the current server of each member
	options []grpc.ServerOption  // of all servers
	clients []*remote.Client
}

// maxServers is the number of members whose addresses the clients know. It leaves space for members
// that join later.
const maxServers = 12

func serverAddr(i int) string { return fmt.Sprintf("m%d:2", i) }

// serve starts the server for member i's remote clients, after the member has been opened. The
// previous server lost its listener when the host was killed.
func (m *remotes) serve(i int) error {
	m.stop(i)
	l, err := m.r.c.Net.Listen(m.r.c.Members[i].Host() + ":2")
	if err != nil {
		return err
	}
	if m.options == nil && m.r.plan.resets {
		m.options = (&resets{r: m.r, rng: m.r.cfg.random(streamResets)}).options()
	}
	s := grpc.NewServer(m.options...)
	if err := errors.Join(m.r.c.DB(i).RegisterClient(s, replkv.AllowAll()), m.r.c.DB(i).RegisterAdmin(s, replkv.AllowAll())); err != nil {
		return errors.Join(err, l.Close())
	}
	m.servers[i] = s
	go func() { _ = s.Serve(l) }() // returns after Stop
	return nil
}

func (m *remotes) stop(i int) {
	if s := m.servers[i]; s != nil {
		s.Stop()
		delete(m.servers, i)
	}
}

// dial creates a client with its own host.
func (m *remotes) dial() (concurrency.Store, error) {
	host := fmt.Sprintf("client%d", len(m.clients))
	for i := range maxServers {
		m.r.c.Net.Delay(host, fmt.Sprintf("m%d", i), m.r.plan.delay/2)
		m.r.c.Net.Delay(fmt.Sprintf("m%d", i), host, m.r.plan.delay/2)
	}
	dial := m.r.c.Net.Dialer(host)
	cfg := remote.Config{Insecure: true, RequestTimeout: m.r.plan.request, DialOptions: []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, addr) })}}
	for i := range maxServers {
		cfg.Endpoints = append(cfg.Endpoints, "passthrough:///"+serverAddr(i))
	}
	c, err := remote.Dial(cfg)
	if err != nil {
		return nil, err
	}
	m.clients = append(m.clients, c)
	return c, nil
}

func (m *remotes) close() error {
	var errs []error
	for _, c := range m.clients {
		errs = append(errs, c.Close())
	}
	for i := range m.r.c.Members {
		m.stop(i)
	}
	return errors.Join(errs...)
}
