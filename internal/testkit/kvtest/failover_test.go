package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// isolated runs test on a cluster in which one member can be cut off from the others, but not from
// the clients. away is that member's index. Clients returned by dial try it first. It is a follower
// in the first run, and the leader in the second.
func isolated(t *testing.T, test func(t *testing.T, c *replkvtest.Cluster, away int, dial func() *client.Client)) {
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := replkvtest.NewCluster(t, 3)
				s := &servers{at: map[string]*bufconn.Listener{}}
				away := c.Leader()
				if role == "follower" {
					away = (away + 1) % 3
				}
				var endpoints []string
				for i := range 3 {
					n := (away + i) % 3
					s.serve(t, c, n)
					endpoints = append(endpoints, fmt.Sprintf("passthrough:///%d", n))
				}
				test(t, c, away, func() *client.Client {
					cl, err := client.Dial(client.Config{Endpoints: endpoints, Insecure: true, DialOptions: []grpc.DialOption{
						grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) { return s.dial(ctx, name) })}})
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { cl.Close() })
					return cl
				})
			})
		})
	}
}

// TestClientLeavesIsolatedMember checks that every kind of call succeeds even though the client's
// member is cut off from the others, and that later calls do not wait for that member again.
func TestClientLeavesIsolatedMember(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	isolated(t, func(t *testing.T, c *replkvtest.Cluster, away int, dial func() *client.Client) {
		if _, err := dial().Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		c.Partition([]int{away}, []int{(away + 1) % 3, (away + 2) % 3})
		if err := c.DB((away + 1) % 3).Ready(t.Context()); err != nil { // waits for an election
			t.Fatal(err)
		}
		for name, call := range map[string]func(context.Context, *client.Client) error{
			"Get":     func(ctx context.Context, cl *client.Client) error { _, err := cl.Get(ctx, "k"); return err },
			"GetMany": func(ctx context.Context, cl *client.Client) error { _, err := cl.GetMany(ctx, "k", "l"); return err },
			"Set":     func(ctx context.Context, cl *client.Client) error { _, err := cl.Set(ctx, "k", nil); return err },
			"Count":   func(ctx context.Context, cl *client.Client) error { _, err := cl.Count(ctx, kv.All()); return err },
			"Grant":   func(ctx context.Context, cl *client.Client) error { _, err := cl.Grant(ctx, time.Hour); return err },
			"Members": func(ctx context.Context, cl *client.Client) error { _, err := cl.Members(ctx); return err },
			"Ready":   func(ctx context.Context, cl *client.Client) error { return cl.Ready(ctx) },
			"Scan": func(ctx context.Context, cl *client.Client) (err error) {
				for _, err = range cl.Scan(ctx, kv.All()) {
				}
				return err
			},
			"Update": func(ctx context.Context, cl *client.Client) error {
				_, err := cl.Update(ctx, func(tx *kv.Tx) error {
					_, err := tx.Get("k")
					return errors.Join(err, tx.Set("k", nil))
				})
				return err
			},
		} {
			for _, timeout := range sweep.Size([]time.Duration{20 * time.Millisecond, 0}, []time.Duration{20 * time.Millisecond, time.Second, 30 * time.Second, 0}) {
				cl := dial()
				ctx, cancel := t.Context(), func() {}
				if timeout > 0 {
					ctx, cancel = context.WithTimeout(ctx, timeout)
				}
				began := time.Now()
				if err := call(ctx, cl); err != nil || time.Since(began) > 3*time.Second {
					t.Errorf("%s with a timeout of %v: %v after %v", name, timeout, err, time.Since(began))
				}
				cancel()
				began = time.Now()
				if err := call(t.Context(), cl); err != nil || time.Since(began) > 100*time.Millisecond {
					t.Errorf("the next %s: %v after %v", name, err, time.Since(began))
				}
				cl.Close()
			}
		}
	})
}

// TestClientKeepsLeaseAliveElsewhere checks that leases do not expire when the client's member is
// cut off.
func TestClientKeepsLeaseAliveElsewhere(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	isolated(t, func(t *testing.T, c *replkvtest.Cluster, away int, dial func() *client.Client) {
		cl, ended := dial(), make(chan error, 2)
		ctx, cancel := context.WithCancel(t.Context())
		ttls := []time.Duration{2 * time.Second, 10 * time.Second}
		for _, ttl := range ttls {
			id, err := cl.Grant(t.Context(), ttl)
			if err != nil {
				t.Fatal(err)
			}
			go func() { ended <- cl.KeepAlive(ctx, id) }()
		}
		time.Sleep(time.Second)
		c.Partition([]int{away}, []int{(away + 1) % 3, (away + 2) % 3})
		time.Sleep(sweep.Size(25*time.Second, time.Minute)) // more than twice the longer TTL
		cancel()
		for range ttls {
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
	})
}

// TestClientWatchLeavesIsolatedMember checks that a client's watch keeps delivering changes even
// though its member is cut off. An embedded watch on that member cannot do so, and must stop
// reporting progress.
func TestClientWatchLeavesIsolatedMember(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	isolated(t, func(t *testing.T, c *replkvtest.Cluster, away int, dial func() *client.Client) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		remote := make(chan kv.Revision, 10)
		go func() {
			for ch, err := range dial().Watch(ctx, kv.All()) {
				if err == nil {
					remote <- ch.Revision
				}
			}
			close(remote)
		}()
		var heard atomic.Int64
		go func() {
			for range c.DB(away).Watch(ctx, kv.All(), kv.WithProgress(time.Second)) {
				heard.Store(time.Now().UnixNano())
			}
		}()
		time.Sleep(sweep.Size(5*time.Second, time.Minute))
		if d := time.Since(time.Unix(0, heard.Load())); d > 2*time.Second {
			t.Errorf("no progress for %v before the partition", d)
		}
		c.Partition([]int{away}, []int{(away + 1) % 3, (away + 2) % 3})
		time.Sleep(10 * time.Second)
		rev, err := c.DB((away+1)%3).Set(ctx, "k", nil)
		if err != nil {
			t.Fatal(err)
		}
		select {
		case got := <-remote:
			if got != rev {
				t.Errorf("revision %d, want %d", got, rev)
			}
		case <-time.After(20 * time.Second):
			t.Errorf("the client has not received the change")
		}
		if d := time.Since(time.Unix(0, heard.Load())); d < 9*time.Second {
			t.Errorf("the embedded watch reported progress %v ago", d)
		}
		c.Heal()
		time.Sleep(10 * time.Second)
		if d := time.Since(time.Unix(0, heard.Load())); d > 2*time.Second {
			t.Errorf("no progress for %v after the partition", d)
		}
		cancel()
		if _, ok := <-remote; ok {
			t.Error("the change was delivered twice")
		}
	})
}

// TestClientWatchStoppedMembers checks what happens to a watch when all stores have been closed but
// their servers are still running. The watch must end with ErrNoLeader, because ErrClosed would
// mean that the client itself was closed.
func TestClientWatchStoppedMembers(t *testing.T) {
	sweep.Heavy(t)
	isolated(t, func(t *testing.T, c *replkvtest.Cluster, away int, dial func() *client.Client) {
		cl, ended := dial(), make(chan error, 1)
		go func() {
			var last error
			for _, err := range cl.Watch(t.Context(), kv.All()) {
				last = err
			}
			ended <- last
		}()
		synctest.Wait()
		for i := range 3 {
			c.Stop(i)
		}
		if err := <-ended; !errors.Is(err, kv.ErrNoLeader) || errors.Is(err, kv.ErrClosed) {
			t.Error(err)
		}
	})
}
