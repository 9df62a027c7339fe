package cluster_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// limitLinks limits the bandwidth of the links that slow selects, until the returned function is
// called.
func (c ailing) limitLinks(bytes int, slow func(from, to int) bool) (free func()) {
	set := func(bytes int) {
		for i, from := range c.in.Members {
			for j, to := range c.in.Members {
				if slow(i, j) {
					c.in.Net.Rate(from.Host(), to.Host(), bytes)
				}
			}
		}
	}
	set(bytes)
	return func() { set(0) }
}

// writeMegabyte writes a large value through each of the members at the same time.
func (c ailing) writeMegabyte(timeout time.Duration, members ...int) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var writers sync.WaitGroup
	for _, i := range members {
		writers.Go(func() {
			if _, err := c.DB(i).Set(ctx, "k", make([]byte, 1<<20)); err != nil {
				c.t.Errorf("through member %d: %v", i, err)
			}
		})
	}
	writers.Wait()
}

func TestVerySlowLinksKeepTheirLeader(t *testing.T) {
	sweep.Heavy(t)
	for _, rate := range []int{30_000, 100_000} {
		synctest.Test(t, func(t *testing.T) {
			c := newAiling(t, 3)
			defer c.limitLinks(rate, func(int, int) bool { return true })()
			leader := c.Leader()
			term := c.DB(leader).Status().Term
			c.writeMegabyte(10*time.Minute, (leader+1)%3, (leader+2)%3)
			if now := c.DB(leader).Status().Term; now != term {
				t.Errorf("at %d bytes/s, the term rose from %d to %d", rate, term, now)
			}
		})
	}
}

func TestLeaderWithTheOnlySlowLinkIsReplaced(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		leader := c.Leader()
		defer c.limitLinks(20_000, func(from, _ int) bool { return from == leader })()
		c.writeMegabyte(20*time.Second, (leader+1)%3)
	})
}

// lateConn is a connection whose handshake is slow, because nothing arrives for a while.
type lateConn struct {
	net.Conn
	from   time.Time
	closed chan struct{}
	close  func()
}

func (c lateConn) Read(b []byte) (int, error) {
	if wait := time.Until(c.from); wait > 0 {
		select {
		case <-time.After(wait):
		case <-c.closed:
		}
	}
	return c.Conn.Read(b)
}

func (c lateConn) Close() error {
	c.close()
	return c.Conn.Close()
}

func TestSlowConnections(t *testing.T) {
	sweep.Heavy(t)
	for _, slow := range []struct{ dial, handshake time.Duration }{{dial: 5 * time.Second}, {dial: 20 * time.Second}, {handshake: 5 * time.Second}} {
		t.Run(fmt.Sprintf("%+v", slow), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := cluster.New(3)
				c.Config = func(_ int, cfg *replkv.Config) {
					dial := cfg.Dial
					cfg.ElectionTimeout = time.Second
					cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
						select {
						case <-time.After(slow.dial):
						case <-ctx.Done():
							return nil, ctx.Err()
						}
						conn, err := dial(ctx, addr)
						if err != nil {
							return nil, err
						}
						closed := make(chan struct{})
						return lateConn{conn, time.Now().Add(slow.handshake), closed, sync.OnceFunc(func() { close(closed) })}, nil
					}
				}
				defer func() {
					if err := c.Close(); err != nil {
						t.Error(err)
					}
					time.Sleep(time.Minute) // until the last goroutines have ended
				}()
				for i := range 3 {
					if err := c.Open(i); err != nil {
						t.Fatal(err)
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				for i := range 3 {
					if _, err := c.DB(i).Set(ctx, "k", nil); err != nil {
						t.Fatalf("through member %d: %v", i, err)
					}
				}
			})
		})
	}
}

// TestLeaderThatGetsNoLargePacketsIsReplaced has writers that give up soon. Their stuck connections
// are replaced, and small requests pass on the new ones.
func TestLeaderThatGetsNoLargePacketsIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		leader := c.Leader()
		followers := []int{(leader + 1) % 3, (leader + 2) % 3}
		term := c.DB(leader).Status().Term
		for _, i := range followers {
			from, to := c.in.Members[i].Host(), c.in.Members[leader].Host()
			c.in.Net.MTU(from, to, 1400)
			defer c.in.Net.MTU(from, to, 0)
		}
		for began := time.Now(); c.DB(followers[0]).Status().Term == term; time.Sleep(1500 * time.Millisecond) {
			if time.Since(began) > 15*time.Second {
				t.Fatal("the leader was not replaced")
			}
			ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
			var writers sync.WaitGroup
			for _, i := range followers {
				writers.Go(func() { c.DB(i).Set(ctx, "k", make([]byte, 2000)) })
			}
			writers.Wait()
			cancel()
		}
	})
}
