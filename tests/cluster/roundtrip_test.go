package cluster_test

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// spaced is the README's cluster with a round trip between all machines, and syncs of syncTime.
// Member 0 leads.
type spaced struct {
	*Cluster
	secret  string
	written atomic.Int64          // bytes that the members have sent as callers
	refused atomic.Pointer[[]int] // the members whose new connections to member 0 are refused
}

const syncTime = 2 * time.Millisecond

type meteredConn struct {
	net.Conn
	written *atomic.Int64
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.written.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func withSpaced(t *testing.T, voters int, trip time.Duration, test func(t *testing.T, c *spaced)) {
	synctest.Test(t, func(t *testing.T) {
		c := &spaced{}
		c.Cluster = NewCluster(t, voters, patient(time.Second), WithConfig(func(i int, cfg *replkv.Config) {
			cfg.Peers, cfg.InitialCluster = peerlist.Format(cfg.InitialCluster...), nil
			cfg.Voters = voters
			cfg.InsecurePeers = false
			cfg.Secret = "k3Jq8ZpW1xVb7Nc5Rt2Ym9Ld4Hs6Fg0AeUoIiXzQwPl"
			dial := cfg.Dial
			c.secret, cfg.Dial = cfg.Secret, func(ctx context.Context, addr string) (net.Conn, error) {
				if refused := c.refused.Load(); refused != nil && addr == "m0:1" && slices.Contains(*refused, i) {
					return nil, syscall.ECONNREFUSED
				}
				conn, err := dial(ctx, addr)
				if err != nil {
					return nil, err
				}
				return meteredConn{conn, &c.written}, nil
			}
		}), func(in *Cluster) {
			in.edges = func(_ int, e *hook.Edges) {
				fs := faultfs.New(e.FS)
				fs.SetFault(faultfs.Slow(syncTime, func(o faultfs.Op) bool { return o.Is(faultfs.Sync, "/log/") || o.Is(faultfs.Sync, "/floor") }))
				e.FS = fs
			}
		})
		if err := c.in.Lead(0); err != nil {
			t.Fatal(err)
		}
		c.in.Net.Delay("client", "m0", trip/2)
		c.in.Net.Delay("m0", "client", trip/2)
		for i := range voters * voters {
			c.in.Delay(i/voters, i%voters, trip/2)
		}
		time.Sleep(10 * time.Second) // the members learn their distances
		for i := range 30 {
			c.timed(func() (any, error) { return c.DB(i%voters).Set(t.Context(), "k", nil) })
		}
		test(t, c)
	})
}

func (c *spaced) timed(call func() (any, error)) time.Duration {
	c.t.Helper()
	began := time.Now()
	if _, err := call(); err != nil {
		c.t.Error(err)
	}
	return time.Since(began)
}

func percentile(took []time.Duration, p int) time.Duration {
	slices.Sort(took)
	return took[len(took)*p/100]
}

func TestRoundTripsOfCalls(t *testing.T) {
	t.Parallel()
	const r, s = 20 * time.Millisecond, syncTime
	withSpaced(t, 3, r, func(t *testing.T, c *spaced) {
		ctx, stop := context.WithCancel(t.Context())
		remote, err := client.Dial(client.Config{Endpoints: []string{"passthrough:///m0:1"}, Secret: c.secret, DialOptions: []grpc.DialOption{grpc.WithContextDialer(c.in.Net.Dialer("client"))}})
		if err != nil {
			t.Fatal(err)
		}
		defer remote.Close()
		var worker sync.WaitGroup
		defer worker.Wait()
		defer stop()
		handled := make(chan struct{}, 1)
		worker.Go(func() {
			queue.Queue[int]{Store: c.DB(0), Prefix: "worked/"}.Work(ctx, 2, func(context.Context, *queue.Job[int]) error { handled <- struct{}{}; return nil })
		})
		for i, db := range []concurrency.Store{c.DB(0), c.DB(1), remote} {
			session, err := concurrency.NewSession(ctx, db, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			for name, call := range map[string]struct {
				want [3]time.Duration // on the leader, on a follower, and through a client of the leader
				do   func() (any, error)
			}{
				"Get":     {[3]time.Duration{r, r, 2 * r}, func() (any, error) { return db.Get(ctx, "k") }},
				"Set":     {[3]time.Duration{r + s, 2*r + s, 2*r + s}, func() (any, error) { return db.Set(ctx, "k", nil) }},
				"Enqueue": {[3]time.Duration{r + s, 2*r + s, 2*r + s}, func() (any, error) { return queue.Queue[int]{Store: db, Prefix: "q/"}.Enqueue(ctx, 1) }},
				"Update": {[3]time.Duration{2*r + s, 3*r + s, 4*r + s}, func() (any, error) {
					return db.Update(ctx, func(tx *kv.Tx) error {
						if _, err := tx.Get("k"); err != nil {
							return err
						}
						return tx.Set("k", nil)
					})
				}},
				"a free Mutex": {[3]time.Duration{2*r + 2*s, 4*r + 2*s, 4*r + 2*s}, func() (any, error) {
					return nil, concurrency.NewMutex(session, "lock").Do(ctx, func(context.Context, concurrency.Token) error { return nil })
				}},
				"from Enqueue to a handler on the leader": {[3]time.Duration{2*r + 2*s, 5*r/2 + 2*s, 5*r/2 + 2*s}, func() (any, error) {
					id, err := queue.Queue[int]{Store: db, Prefix: "worked/"}.Enqueue(ctx, 1)
					if err == nil {
						<-handled
					}
					return id, err
				}},
			} {
				var took []time.Duration
				for range 9 {
					time.Sleep(10 * r)
					took = append(took, c.timed(call.do))
				}
				if got := percentile(took, 50); got != call.want[i] {
					t.Errorf("caller %d: %s takes %v, want %v", i, name, got, call.want[i])
				}
			}
		}
	})
}

func TestOverlappingReads(t *testing.T) {
	t.Parallel()
	const r = 20 * time.Millisecond
	withSpaced(t, 3, r, func(t *testing.T, c *spaced) {
		for member := range c.Len() {
			var readers sync.WaitGroup
			took := make([]time.Duration, 100)
			for i := range took {
				time.Sleep(time.Duration(i%7) * time.Millisecond)
				readers.Go(func() { took[i] = c.timed(func() (any, error) { return c.DB(member).Get(t.Context(), "k") }) })
			}
			if readers.Wait(); percentile(took, 90) > r*5/4 {
				t.Errorf("member %d: the 90th percentile is %v", member, percentile(took, 90))
			}
			if slices.Min(took) < r {
				t.Errorf("member %d: a read of %v has used a round that began before it", member, slices.Min(took))
			}
		}
	})
}

func TestIdleClusterSendsLittle(t *testing.T) {
	t.Parallel()
	withSpaced(t, 3, 2*time.Millisecond, func(t *testing.T, c *spaced) {
		c.written.Store(0)
		if time.Sleep(20 * time.Second); c.written.Load()/20 > 2000 {
			t.Errorf("requests of %d bytes a second", c.written.Load()/20)
		}
	})
}
