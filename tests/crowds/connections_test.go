package crowds

import (
	"context"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/replkvtest"
)

const streams = 10

// behindProxy serves a store at the host "member", and one that has not joined at "newcomer".
func behindProxy(t *testing.T, trip time.Duration, opts ...grpc.ServerOption) *front {
	opts = append(opts, grpc.MaxConcurrentStreams(streams))
	f := newFront(t, trip)
	db := replkvtest.Open(t)
	must(t, errOf(db.Set(t.Context(), "k", nil)))
	f.serve("member", db, opts...)
	newcomer, err := replkv.Open(replkv.Config{Dir: t.TempDir(), ID: "new", Addr: "new:1", Join: []string{"old:1"}, InsecurePeers: true,
		Dial: func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }})
	must(t, err)
	t.Cleanup(func() { newcomer.Close() })
	f.serve("newcomer", newcomer, opts...)
	return f
}

func get(c *client.Client) func(context.Context) error {
	return func(ctx context.Context) error { return errOf(c.Get(ctx, "k")) }
}

func TestConnectionsFollowTheAnnouncedLimit(t *testing.T) {
	const trip = 20 * time.Millisecond
	for name, c := range map[string]struct {
		callers     int
		further     string
		connections int
	}{
		"at the limit":            {streams, "member", 1},
		"above the limit":         {2*streams + 5, "member", 3},
		"further ones fail":       {2*streams + 5, "nobody", 1},
		"further ones would hang": {2*streams + 5, "newcomer", 2}, // one is on trial
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := behindProxy(t, trip)
				store := f.client("member", c.further)
				must(t, store.Ready(t.Context()))
				for range 10 {
					if slowest := crowd(t, c.callers, get(store)); slowest > 3*trip {
						t.Errorf("a call has taken %v, which is longer than with one connection", slowest)
					}
				}
				if n := f.net.Conns(); n != c.connections {
					t.Errorf("%d connections, want %d", n, c.connections)
				}
				time.Sleep(time.Minute)
				if n := f.net.Conns(); n != 1 {
					t.Errorf("%d connections are left after a minute without calls", n)
				}
			})
		})
	}
}

// usersOnly makes a server refuse calls without metadata.
var usersOnly = grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if len(metadata.ValueFromIncomingContext(ctx, "request")) == 0 {
		return nil, status.Error(codes.Unauthenticated, "no user")
	}
	return next(ctx, req)
})

func TestRefusedProbeProvesLittle(t *testing.T) {
	const trip = 20 * time.Millisecond
	for further, want := range map[string]time.Duration{"member": trip, "newcomer": 2 * trip} {
		synctest.Test(t, func(t *testing.T) {
			store := behindProxy(t, trip, usersOnly).client("member", further)
			crowd(t, 1, get(store))
			var took time.Duration
			for range 5 {
				took = crowd(t, 2*streams, get(store))
			}
			if took != want {
				t.Errorf("with further connections to the %s, the calls take %v, want %v", further, took, want)
			}
		})
	}
}

// TestFurtherConnectionsKeepTheOptions changes the slice of options after Dial.
func TestFurtherConnectionsKeepTheOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := behindProxy(t, 20*time.Millisecond)
		opts := []grpc.DialOption{grpc.WithContextDialer(f.net.Dialer(caller)), grpc.EmptyDialOption{}}
		store, err := client.Dial(client.Config{Endpoints: []string{"passthrough:///member:1"}, Insecure: true, DialOptions: opts})
		must(t, err)
		defer store.Close()
		opts[1] = grpc.WithUnaryInterceptor(func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
			t.Error("the interceptor of another client has run")
			return nil
		})
		for range 5 {
			crowd(t, 2*streams, get(store))
		}
		if n := f.net.Conns(); n != 2 {
			t.Errorf("%d connections, want 2", n)
		}
	})
}

func TestKeepAliveOvertakesACrowd(t *testing.T) {
	const trip = 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		store := behindProxy(t, trip).client("member")
		lease, err := store.Grant(t.Context(), time.Minute)
		must(t, err)
		took := make(chan time.Duration)
		go func() {
			time.Sleep(trip / 2)
			began := time.Now()
			if _, err := store.KeepAliveOnce(t.Context(), lease); err != nil {
				t.Error(err)
			}
			took <- time.Since(began)
		}()
		crowd(t, 20*streams, get(store))
		if d := <-took; d > 5*trip {
			t.Errorf("the keep-alive has taken %v", d)
		}
	})
}

func TestKeepAliveFollowsOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := replkvtest.NewCluster(t, 3)
		members.Lead(2)
		f := newFront(t, 10*time.Millisecond)
		f.serve("a", members.DB(0))
		f.serve("b", members.DB(1))
		store := f.direct("a", "b")
		lease, err := store.Grant(t.Context(), time.Minute)
		must(t, err)
		members.Partition([]int{0}, []int{1, 2})
		defer members.Heal()
		go store.Revision(t.Context()) // it leaves after about two seconds
		time.Sleep(1500 * time.Millisecond)
		took := crowd(t, 1, func(ctx context.Context) error { return errOf(store.KeepAliveOnce(ctx, lease)) })
		if took > time.Second {
			t.Errorf("the keep-alive has taken %v", took)
		}
	})
}

// The other member cannot answer the probes of all calls in time.
func TestCrowdLeavesACutOffMemberTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := replkvtest.NewCluster(t, 3)
		members.Lead(2)
		f := newFront(t, 300*time.Millisecond)
		f.serve("a", members.DB(0))
		f.serve("b", members.DB(1), grpc.MaxConcurrentStreams(streams))
		store := f.direct("a", "b")
		must(t, errOf(store.Set(t.Context(), "k", nil)))
		members.Partition([]int{0}, []int{1, 2})
		defer members.Heal()
		if took := crowd(t, 4*streams, get(store)); took > 5*time.Second {
			t.Errorf("the calls have taken %v", took)
		}
	})
}

func TestNewcomersAreSkipped(t *testing.T) {
	for name, before := range map[string]string{"a first call": "newcomer", "after its member has stopped": "stopped"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := behindProxy(t, time.Millisecond)
				stopped, err := replkv.Open(replkv.Config{Dir: t.TempDir()})
				must(t, err)
				f.serve("stopped", stopped)
				must(t, stopped.Close())
				store := f.client(before, "newcomer", "newcomer", "newcomer", "member")
				if slowest := crowd(t, 3, get(store)); slowest > 3*time.Second {
					t.Errorf("a call has taken %v", slowest)
				}
				time.Sleep(time.Second)
				if n := f.net.Conns(); n != 1 {
					t.Errorf("%d connections are left", n)
				}
			})
		})
	}
}

// The server refuses calls without a user, so anonymous probes cannot tell its members apart.
func TestClientLeavesMemberThatRefusesAnonymousProbes(t *testing.T) {
	for name, hosts := range map[string][]string{
		"cut off":    {"cut", "member"},
		"not joined": {"newcomer", "newcomer", "newcomer", "newcomer", "member"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := behindProxy(t, time.Millisecond, usersOnly)
				members := replkvtest.NewCluster(t, 3)
				members.Lead(2)
				f.serve("cut", members.DB(0), usersOnly)
				members.Partition([]int{0}, []int{1, 2})
				defer members.Heal()
				if slowest := crowd(t, 3, get(f.client(hosts...))); slowest > 3*time.Second {
					t.Errorf("a call has taken %v", slowest)
				}
			})
		})
	}
}
