package crowds

import (
	"context"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/replkvtest"
)

const streams = 10

// behindProxy serves a store at the host "member", and one that has not joined at "newcomer".
func behindProxy(t *testing.T, trip time.Duration) *front {
	f := newFront(t, trip)
	db := replkvtest.Open(t)
	must(t, errOf(db.Set(t.Context(), "k", nil)))
	f.serve("member", db, grpc.MaxConcurrentStreams(streams))
	newcomer, err := replkv.Open(replkv.Config{Dir: t.TempDir(), ID: "new", Addr: "new:1", Join: []string{"old:1"}, InsecurePeers: true,
		Dial: func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }})
	must(t, err)
	t.Cleanup(func() { newcomer.Close() })
	f.serve("newcomer", newcomer, grpc.MaxConcurrentStreams(streams))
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
			})
		})
	}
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
