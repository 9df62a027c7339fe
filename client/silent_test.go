package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/kv"
)

// TestSilentServer checks what the client does if the first server is slow to respond. The other
// one responds immediately, unless test.both is set.
func TestSilentServer(t *testing.T) {
	count := func(ctx context.Context, c *Client) error { _, err := c.Count(ctx, kv.All()); return err }
	set := func(ctx context.Context, c *Client) error { _, err := c.Set(ctx, "k", nil, kv.IfAbsent()); return err }
	change := func(ctx context.Context, c *Client) error {
		_, err := c.AddVoter(ctx, "m", "m:1", kv.IfMembership(1))
		return err
	}
	for name, test := range map[string]struct {
		call func(context.Context, *Client) error
		op   string        // only this operation is slow; "" means all
		both bool          // both servers are slow
		long time.Duration // time until the slow servers respond; 0 means that they never do
		want time.Duration // time until the call succeeds; 0 means that it fails
		onB  int           // how many calls b receives
	}{
		"a read at a frozen server":      {call: count, want: 2 * callTimeout, onB: 1},
		"a write at a frozen server":     {call: set, want: 2 * callTimeout, onB: 1},
		"a read that takes long":         {call: count, op: "Count", long: time.Minute, want: time.Minute},
		"a write that takes long":        {call: set, op: "Write", long: time.Minute, want: time.Minute},
		"a read during a long election":  {call: count, both: true, long: 4500 * time.Millisecond, want: 4500 * time.Millisecond},
		"a write during a long election": {call: set, op: "Write", both: true, long: 4500 * time.Millisecond, want: 4500 * time.Millisecond},
		"a change with a condition":      {call: change},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, a, b, stopA := two(t)
				if _, err := c.Set(t.Context(), "first", nil); err != nil { // opens a session
					t.Fatal(err)
				}
				until := time.Now().Add(test.long)
				busy := func(ctx context.Context, op string) error {
					if test.op != "" && op != test.op {
						return nil
					}
					if test.long == 0 {
						<-ctx.Done()
						return ctx.Err()
					}
					wait.Pause(ctx, nil, time.Until(until))
					return ctx.Err()
				}
				if a.Before = busy; test.both {
					b.Before = busy
				}
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				began := time.Now()
				err := test.call(ctx, c)
				took := time.Since(began)
				if test.want == 0 != errors.Is(err, context.DeadlineExceeded) || test.want > 0 && (took < test.want || took > test.want+time.Second/10) {
					t.Errorf("%v after %v", err, took)
				}
				if n := b.Calls("Count") + b.Calls("Write") + b.Calls("AddVoter"); n != test.onB {
					t.Errorf("b received %d calls", n)
				}
				c.Close()
				stopA()
			})
		})
	}
}

// TestFailoverSticks checks that later calls go to the server that took over.
func TestFailoverSticks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := newWorld(), kvtest.NewFake(), kvtest.NewFake()
		w.serve(t, "a", a)
		w.serve(t, "b", b)
		w.serve(t, "frozen", a)
		c := w.client(t, Config{}, "a", "frozen", "b")
		a.Before = func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() }
		began := time.Now()
		for range 3 {
			if _, err := c.Get(t.Context(), "k"); !errors.Is(err, kv.ErrNotFound) {
				t.Fatal(err)
			}
		}
		if d := time.Since(began); d > 3*callTimeout {
			t.Errorf("after %v", d)
		}
	})
}

// TestOnlyEndpointIsBusy checks that a call keeps waiting for a connection if there is only one
// endpoint.
func TestOnlyEndpointIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		w.serve(t, "busy", kvtest.NewFake())
		if _, err := w.client(t, Config{}, "busy").Set(t.Context(), "k", nil); err != nil {
			t.Error(err)
		}
	})
}

// TestReturnToRecoveredEndpoint checks that if a call hangs at the last endpoint, the client
// returns to one that failed earlier but has recovered.
func TestReturnToRecoveredEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b, stopA := two(t)
		var once sync.Once
		a.Before = func(context.Context, string) (err error) {
			once.Do(func() { err = kv.ErrClosed })
			return err
		}
		b.Before = func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() }
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		if _, err := c.Get(ctx, "k"); !errors.Is(err, kv.ErrNotFound) || time.Since(began) > 5*callTimeout {
			t.Errorf("%v after %v", err, time.Since(began))
		}
		c.Close()
		stopA()
	})
}

func TestLateServerKeepsItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b, stopA := two(t)
		a.Before = func(ctx context.Context, op string) error {
			return wait.Pause(ctx, nil, map[string]time.Duration{"Count": 5 * time.Second, "Revision": 1200 * time.Millisecond}[op])
		}
		b.Before = func(ctx context.Context, _ string) error { return wait.Pause(ctx, nil, 900*time.Millisecond) }
		if _, err := c.Count(t.Context(), kv.All()); err != nil || b.Calls("Count") > 0 {
			t.Errorf("%v, and %d calls at a server that is hardly faster", err, b.Calls("Count"))
		}
		c.Close()
		stopA()
	})
}

// Sync may add the endpoint that takes over while a call is waiting at a silent one.
func TestFailoverToAnAddedEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b, _ := two(t)
		both := *c.endpoints.Load()
		c.endpoints.Store(new(both[:1]))
		a.Before = func(ctx context.Context, _ string) error {
			c.endpoints.Store(&both)
			<-ctx.Done()
			return ctx.Err()
		}
		for range 2 {
			if _, err := c.Count(t.Context(), kv.All()); err != nil {
				t.Fatal(err)
			}
		}
		if n := b.Calls("Count"); n != 2 {
			t.Errorf("the added endpoint received %d calls, want both", n)
		}
	})
}
