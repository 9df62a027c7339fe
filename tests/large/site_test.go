package large

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/stats"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/transport/memnet"
)

const (
	// container has space for 16 large answers and 8 MiB of uploads, besides the express lanes. Transfers
	// that take more than half a second get twice as much again.
	container  = 512 << 20
	maxAnswers = 16 + 4
	maxUploads = (8 + 3) << 20

	valueBytes = 400_000
	roundTrip  = 2 * time.Millisecond
)

// site is a cluster whose members serve clients on a network of their own.
type site struct {
	*replkvtest.Cluster
	t     *testing.T
	net   *memnet.Network
	hosts int
	dials atomic.Int64
}

func newSite(t *testing.T, n int, change func(int, *replkv.Config)) *site {
	members := cluster.New(n)
	members.Config = change
	members.Edges = func(_ int, e *hook.Edges) { e.Memory = container }
	managed := cluster.Manage(t, members).(*replkvtest.Cluster)
	must(t, members.Start())
	return &site{Cluster: managed, t: t, net: memnet.New()}
}

// single returns a site with one member, which serves with these options.
func single(t *testing.T, opts ...grpc.ServerOption) *site {
	s := newSite(t, 1, nil)
	s.serve(0, replkv.AllowAll(), opts...)
	return s
}

func hostOf(member int) string { return fmt.Sprint("member", member) }

func (s *site) serve(member int, rights replkv.ServiceOption, opts ...grpc.ServerOption) {
	server := grpc.NewServer(append(replkv.ServerOptions(), opts...)...)
	must(s.t, s.DB(member).RegisterClient(server, rights))
	l, err := s.net.Listen(hostOf(member) + ":1")
	must(s.t, err)
	go server.Serve(replkv.LimitListener(l, 0))
	s.t.Cleanup(server.Stop)
}

// client returns a client with a session, on a host of its own. It moves rate bytes a second, or any
// number if rate is 0. Its endpoints are the given members, or else member 0.
func (s *site) client(rate int, members ...int) *client.Client {
	s.hosts++
	host := fmt.Sprint("client", s.hosts)
	count := grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		s.dials.Add(1)
		return s.net.Dialer(host)(ctx, addr)
	})
	cfg := client.Config{Insecure: true, DialOptions: []grpc.DialOption{count}}
	if len(members) == 0 {
		members = []int{0}
	}
	for _, member := range members {
		cfg.Endpoints = append(cfg.Endpoints, "passthrough:///"+hostOf(member)+":1")
		for from, to := range map[string]string{host: hostOf(member), hostOf(member): host} {
			s.net.Delay(from, to, roundTrip/2)
			s.net.Rate(from, to, rate)
		}
	}
	c, err := client.Dial(cfg)
	must(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	must(s.t, errOf(c.Set(s.t.Context(), "small", []byte("value"))))
	return c
}

// plain returns gRPC's generated client, on a new connection to member 0.
func (s *site) plain(opts ...grpc.DialOption) replkvv1.KVClient {
	opts = append(opts, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(s.net.Dialer("plain")))
	conn, err := grpc.NewClient("passthrough:///"+hostOf(0)+":1", opts...)
	must(s.t, err)
	s.t.Cleanup(func() { conn.Close() })
	return replkvv1.NewKVClient(conn)
}

// crowd lets n new clients make a call at the same moment. The caller must wait for them.
func (s *site) crowd(n, rate int, call func(context.Context, *client.Client) error) *sync.WaitGroup {
	clients := make([]*client.Client, n)
	for i := range clients {
		clients[i] = s.client(rate, i%s.Len())
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Minute)
	s.t.Cleanup(cancel)
	var all sync.WaitGroup
	for i, c := range clients {
		all.Go(func() {
			if err := call(ctx, c); err != nil {
				s.t.Errorf("client %d of the crowd: %.300v", i, err)
			}
		})
	}
	return &all
}

func valueOf(i int) []byte { return bytes.Repeat([]byte{byte('a' + i)}, valueBytes) }

func keyOf(i int) string { return fmt.Sprintf("large/%02d", i) }

func (s *site) fill(n int) {
	for i := range n {
		must(s.t, errOf(s.DB(0).Set(s.t.Context(), keyOf(i), valueOf(i))))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errOf[T any](_ T, err error) error { return err }

// within fails the test unless call succeeds in time.
func within(t *testing.T, limit time.Duration, what string, call func() error) {
	t.Helper()
	began := time.Now()
	if err := call(); err != nil || time.Since(began) > limit {
		t.Errorf("%s has returned %v after %v, but must succeed within %v", what, err, time.Since(began), limit)
	}
}

// chatter makes a small call 30 times a second, until stop is called.
func chatter(t *testing.T, call func(context.Context) error) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for ; !stopped.Load(); time.Sleep(time.Second / 30) {
			if err := call(t.Context()); err != nil {
				t.Errorf("a small call: %v", err)
			}
		}
	})
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}

// gauge is a number that remembers its peak.
type gauge struct {
	mu   sync.Mutex
	now  int
	peak int
}

func (g *gauge) add(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now += n
	g.peak = max(g.peak, g.now)
}

func (g *gauge) highest() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.peak
}

// onEvent is a stats handler that sees only the events of calls.
type onEvent func(stats.RPCStats)

func (onEvent) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (onEvent) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (onEvent) HandleConn(context.Context, stats.ConnStats)                       {}
func (fn onEvent) HandleRPC(_ context.Context, event stats.RPCStats)              { fn(event) }
