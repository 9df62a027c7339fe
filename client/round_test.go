package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// two returns a client for the servers a and b, which share sessions but not data.
func two(t *testing.T) (c *Client, a, b *kvtest.Fake, stopA func()) {
	w := newWorld()
	a, b = kvtest.NewFake(), kvtest.NewFake()
	b.Sessions = a.Sessions
	stopA = w.serve(t, "a", a)
	w.serve(t, "b", b)
	return w.client(t, Config{}, "a", "b"), a, b, stopA
}

func failWith(err error) func(context.Context, string) error {
	return func(context.Context, string) error { return err }
}

// failBut makes every call except op fail.
func failBut(op string, err error) func(context.Context, string) error {
	return func(_ context.Context, o string) error {
		if o == op {
			return nil
		}
		return err
	}
}

func TestNoEndpointReachable(t *testing.T) {
	c := newWorld().client(t, Config{}, "a", "b")
	_, err := c.Set(t.Context(), "k", nil)
	if !errors.Is(err, kv.ErrNoLeader) || kv.OutcomeOf(err) != kv.OutcomeNotDone ||
		!strings.Contains(err.Error(), "///a") || !strings.Contains(err.Error(), "///b") {
		t.Errorf("got %v", err)
	}
}

func TestUnreachableEndpointSkipped(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		for _, first := range []string{"nobody", "hole"} {
			w, f := newWorld(), kvtest.NewFake()
			w.serve(t, "b", f)
			c := w.client(t, Config{}, first, "b")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if rev, err := c.Set(ctx, "k", nil); err != nil || rev != 2 {
				t.Errorf("%s: %d, %v", first, rev, err)
			}
			if c.current.Load() != 1 {
				t.Errorf("%s: the client did not stay with the endpoint that answered", first)
			}
			cancel()
		}
	})
}

func TestFailoverFromStoppedServer(t *testing.T) {
	c, a, b, stopA := two(t)
	if _, err := c.Set(t.Context(), "k", nil); err != nil || a.Calls("Set") != 1 {
		t.Fatal(err)
	}
	stopA()
	for range 3 {
		if _, err := c.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
	}
	if n := b.Calls("Set"); n != 3 {
		t.Errorf("b executed %d writes", n)
	}
	if _, err := c.Get(t.Context(), "k"); err != nil {
		t.Error(err)
	}
}

// TestRetryableErrors checks after which errors from the first endpoint the client moves on to the
// second one.
func TestRetryableErrors(t *testing.T) {
	for name, test := range map[string]struct {
		answer          *kv.Error
		writeOn, readOn bool // whether the client moves on to b
	}{
		"no leader, not done":    {&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrNoLeader}, true, true},
		"no leader, unknown":     {&kv.Error{Err: kv.ErrNoLeader}, true, true},
		"no leader, done":        {&kv.Error{Outcome: kv.OutcomeDone, Err: kv.ErrNoLeader}, false, true},
		"closed, not done":       {&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrClosed}, true, true},
		"closed, unknown":        {&kv.Error{Err: kv.ErrClosed}, true, true},
		"unavailable":            {&kv.Error{Outcome: kv.OutcomeNotDone, Err: status.Error(codes.Unavailable, "full")}, true, true},
		"removed":                {&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrRemoved}, true, true},
		"stale identity":         {&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrStaleIdentity}, true, true},
		"conflict":               {&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrConflict}, false, false},
		"overloaded":             {&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrOverloaded}, false, false},
		"overloaded, unknown":    {&kv.Error{Err: kv.ErrOverloaded}, true, false},
		"unknown":                {&kv.Error{Err: kv.ErrOutcomeUnknown}, true, false},
		"unknown, done":          {&kv.Error{Outcome: kv.OutcomeDone, Err: kv.ErrResultDropped}, false, false},
		"expired at the server":  {&kv.Error{Err: context.DeadlineExceeded}, true, false},
		"permission, not done":   {&kv.Error{Outcome: kv.OutcomeNotDone, Err: status.Error(codes.PermissionDenied, "no")}, false, false},
		"corrupt":                {&kv.Error{Err: kv.ErrCorrupt}, false, false},
		"the server is no store": {&kv.Error{Outcome: kv.OutcomeNotDone, Err: status.Error(codes.Unimplemented, "what")}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, a, b, _ := two(t)
			a.Before = failBut("OpenSession", test.answer)
			count := map[bool]int{true: 1}
			_, err := c.Set(t.Context(), "k", nil)
			if b.Calls("Set") != count[test.writeOn] || a.Calls("Write") != 1 || a.Calls("Set") != 0 {
				t.Errorf("a write: a got %d requests, and b executed %d: %v", a.Calls("Write"), b.Calls("Set"), err)
			}
			if test.writeOn != (err == nil) || err != nil && kv.OutcomeOf(err) != test.answer.Outcome {
				t.Errorf("a write: %v (%v)", err, kv.OutcomeOf(err))
			}
			c.current.Store(0)
			_, err = c.Revision(t.Context())
			if b.Calls("Revision") != count[test.readOn] || a.Calls("Revision") != 1 || test.readOn != (err == nil) {
				t.Errorf("a read: a got %d requests, and b got %d: %v", a.Calls("Revision"), b.Calls("Revision"), err)
			}
			c.current.Store(0)
			for _, err = range c.Scan(t.Context(), kv.All()) {
				if test.readOn != (err == nil) {
					t.Errorf("a scan: %v", err)
				}
			}
			if b.Calls("Scan") != count[test.readOn] || a.Calls("Scan") != 1 {
				t.Errorf("a scan: a got %d requests, and b got %d", a.Calls("Scan"), b.Calls("Scan"))
			}
		})
	}
}

// TestForeignErrorsRetried tests errors that do not come from a server of this module but from an
// interceptor, a proxy or gRPC itself. The outcome of a write is then unknown. For some of these
// errors, it can help to resend the write.
func TestForeignErrorsRetried(t *testing.T) {
	for code, on := range map[codes.Code]bool{
		codes.Unavailable: true, codes.Aborted: true, codes.DeadlineExceeded: true, codes.Canceled: true,
		codes.PermissionDenied: false, codes.Unauthenticated: false, codes.Internal: false, codes.Unknown: false, codes.ResourceExhausted: false,
	} {
		t.Run(code.String(), func(t *testing.T) {
			w, a, b := newWorld(), kvtest.NewFake(), kvtest.NewFake()
			b.Sessions = a.Sessions
			// The write succeeds, but an interceptor replaces the response.
			w.serve(t, "a", a, grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
				res, err := next(ctx, req)
				if info.FullMethod == replkvv1.KV_Write_FullMethodName {
					return nil, status.Error(code, "lost")
				}
				return res, err
			}))
			w.serve(t, "b", b)
			rev, err := w.client(t, Config{}, "a", "b").Set(t.Context(), "k", nil)
			if on != (err == nil) || on != (rev == 2) || b.Calls("Write") > 0 != on || a.Calls("Set") != 1 || b.Calls("Set") != 0 {
				t.Errorf("revision %d, %v; b got %d requests and executed %d", rev, err, b.Calls("Write"), b.Calls("Set"))
			}
			if !on && (kv.OutcomeOf(err) != kv.OutcomeUnknown || status.Code(errors.Unwrap(err)) != code) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// TestOpenSessionErrors tests errors from OpenSession at the first endpoint. Whatever the error
// says, the write was not executed.
func TestOpenSessionErrors(t *testing.T) {
	for name, test := range map[string]struct {
		answer error
		on     bool
	}{
		"no leader":  {&kv.Error{Err: kv.ErrNoLeader}, true},
		"closed":     {&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrClosed}, true},
		"overloaded": {&kv.Error{Err: kv.ErrOverloaded}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, a, b, _ := two(t)
			a.Before = failWith(test.answer)
			_, err := c.Set(t.Context(), "k", nil)
			if test.on != (err == nil) || a.Calls("OpenSession") != 1 || (b.Calls("Set") == 1) != test.on {
				t.Errorf("a got %d requests, and b executed %d: %v", a.Calls("OpenSession"), b.Calls("Set"), err)
			}
			if e, ok := errors.AsType[*kv.Error](err); err != nil && (!ok || e.Op != "Set" || e.Outcome != kv.OutcomeNotDone) {
				t.Errorf("got %#v", err)
			}
		})
	}
}

func TestReconnectAfterRestart(t *testing.T) {
	w, f := newWorld(), kvtest.NewFake()
	c := w.client(t, Config{}, "a")
	if _, err := c.Revision(t.Context()); !errors.Is(err, kv.ErrNoLeader) {
		t.Fatalf("got %v", err)
	}
	stop := w.serve(t, "a", f)
	if _, err := c.Revision(t.Context()); err != nil {
		t.Error(err)
	}
	stop()
	w.serve(t, "a", f)
	if _, err := c.Revision(t.Context()); err != nil {
		// The client may not notice that its connection is broken until a call fails. The next call then
		// opens a new connection.
		if _, err := c.Revision(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// TestStoppedMemberDoesNotHideNoLeader tests a cluster where the last endpoint to be tried has been
// removed, while the others currently have no leader or no connection. The error must say that the
// call can be retried.
func TestStoppedMemberDoesNotHideNoLeader(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	removed := fmt.Errorf("%w: %w", kv.ErrClosed, kv.ErrRemoved)
	again := func(name string, c *Client) {
		t.Helper()
		for range 2 { // once starting with each endpoint
			_, err := c.Set(t.Context(), "k", nil)
			if !errors.Is(err, kv.ErrNoLeader) || errors.Is(err, kv.ErrRemoved) || kv.OutcomeOf(err) != kv.OutcomeNotDone {
				t.Errorf("%s: %v, outcome %v", name, err, kv.OutcomeOf(err))
			}
			c.current.Store(1 - c.current.Load())
		}
	}
	c, a, b, stopA := two(t)
	a.Before, b.Before = failWith(kv.ErrNoLeader), failWith(removed)
	again("no leader", c)
	a.Before = failWith(removed)
	if _, err := c.Set(t.Context(), "k", nil); !errors.Is(err, kv.ErrRemoved) {
		t.Errorf("all members have stopped: %v", err)
	}
	stopA()
	again("not reached", c)
}
