package failover

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// Only the network and the syncs of the log take virtual time.
const (
	electionTimeout = time.Second
	roundTrip       = 2 * time.Millisecond
	syncTime        = 2 * time.Millisecond
)

// testbed is a cluster with the README's settings.
type testbed struct {
	*cluster.Cluster
	t *testing.T

	latency    atomic.Int64           // how long a goroutine waits for a processor
	firewalled atomic.Pointer[string] // the address whose port rejects new connections; may be nil
	proxied    atomic.Bool            // a proxy accepts and closes the connections to a member that is down
}

// withCluster runs test in virtual time.
func withCluster(t *testing.T, voters int, test func(*testbed)) {
	synctest.Test(t, func(t *testing.T) {
		b := &testbed{Cluster: cluster.New(voters), t: t}
		b.Config, b.Edges = b.configure, b.slowDown
		defer b.Close()
		b.check(b.Start())
		b.setLatency(0)
		time.Sleep(5 * electionTimeout) // the members learn their distances
		test(b)
	})
}

func (b *testbed) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *testbed) configure(_ int, cfg *replkv.Config) {
	cfg.Peers = peerlist.Format(cfg.InitialCluster...)
	cfg.Voters = b.Len()
	cfg.Secret = "k3Jq8ZpW1xVb7Nc5Rt2Ym9Ld4Hs6Fg0AeUoIiXzQwPl"
	cfg.InitialCluster = nil
	cfg.InsecurePeers = false
	cfg.ElectionTimeout = electionTimeout
	cfg.CacheBytes = 8 << 20
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if closed := b.firewalled.Load(); closed != nil && *closed == addr {
			time.Sleep(roundTrip)
			return nil, syscall.ECONNREFUSED
		}
		conn, err := dial(ctx, addr)
		if errors.Is(err, syscall.ECONNREFUSED) && b.proxied.Load() {
			accepted, proxy := net.Pipe()
			return accepted, proxy.Close()
		}
		return conn, err
	}
}

func (b *testbed) slowDown(_ int, e *hook.Edges) {
	e.Latency = func() time.Duration { return time.Duration(b.latency.Load()) }
	fs := faultfs.New(e.FS)
	fs.SetFault(func(o faultfs.Op) error {
		if o.Is(faultfs.Sync, "/log/") || o.Is(faultfs.Sync, "/floor") {
			time.Sleep(syncTime + e.Latency())
		}
		return nil
	})
	e.FS = fs
}

// setLatency makes each sync wait once for a processor, and each message twice.
func (b *testbed) setLatency(latency time.Duration) {
	b.latency.Store(int64(latency))
	for _, from := range b.Members {
		for _, to := range b.Members {
			b.Net.Delay(from.Host(), to.Host(), roundTrip/2+2*latency)
			b.Net.Jitter(from.Host(), to.Host(), roundTrip/2)
		}
	}
}

func (b *testbed) leader() (i int) {
	b.check(b.Await(time.Minute, func() (ok bool) { i, ok = b.LeaderNow(); return ok }))
	return i
}

// A fault takes the leader away from its followers.
type fault func(b *testbed, leader int)

func kill(b *testbed, leader int)     { b.Crash(leader) }
func shutDown(b *testbed, leader int) { b.check(b.Stop(leader)) }

func closeStore(b *testbed, leader int) {
	b.At(leader).Down = true
	b.check(b.DB(leader).Close())
}

func vanish(b *testbed, leader int) {
	b.Net.Isolate(b.At(leader).Host())
	b.Crash(leader)
}

func killBehindProxy(b *testbed, leader int) {
	b.proxied.Store(true)
	b.Crash(leader)
}

// rejectPort leaves the leader running, and able to reach the others.
func rejectPort(b *testbed, leader int) {
	b.firewalled.Store(&b.At(leader).Addr)
	for _, m := range b.Members {
		b.Net.Drop(m.Host(), b.At(leader).Host())
	}
}

// failOver returns how long the fault and a Set on a follower take together, and how many terms
// have begun meanwhile.
func (b *testbed) failOver(leader int, f fault) (pause time.Duration, terms uint64) {
	follower := b.DB((leader + 1) % b.Len())
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	began, term := time.Now(), follower.Status().Term
	f(b, leader)
	_, err := follower.Set(ctx, "after", nil)
	b.check(err)
	return time.Since(began), follower.Status().Term - term
}

// repair ends all faults, and waits until the cluster has settled.
func (b *testbed) repair() {
	b.firewalled.Store(nil)
	b.proxied.Store(false)
	b.Net.Heal()
	b.setLatency(0)
	for i, m := range b.Members {
		if m.Down {
			b.check(b.Open(i))
		}
	}
	b.check(b.Ready())
	time.Sleep(2*electionTimeout + rand.N(electionTimeout))
}

// write lets about 200 Sets a second arrive at a member, until stop is called.
func (b *testbed) write(i int) (stop func()) {
	db := b.DB(i)
	ctx, cancel := context.WithCancel(b.t.Context())
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for ctx.Err() == nil {
				_, _ = db.Set(ctx, "load", nil) // it fails once the member has stopped
				time.Sleep(rand.N(70 * time.Millisecond))
			}
		})
	}
	time.Sleep(100 * time.Millisecond)
	return func() { cancel(); callers.Wait() }
}

func medianAndLongest(pauses []time.Duration) (median, longest time.Duration) {
	slices.Sort(pauses)
	return pauses[len(pauses)/2].Round(time.Millisecond), slices.Max(pauses).Round(time.Millisecond)
}
