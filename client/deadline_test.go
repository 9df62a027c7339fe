package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
)

func hang(ctx context.Context, op string) error {
	if op == "OpenSession" {
		return nil
	}
	<-ctx.Done()
	return &kv.Error{Err: ctx.Err()}
}

// wantExpired checks the error returned by a call that was sent but received no response.
func wantExpired(t *testing.T, err, ctxErr error, write bool) {
	t.Helper()
	if !errors.Is(err, ctxErr) || errors.Is(err, kv.ErrOutcomeUnknown) != write {
		t.Errorf("got %v (%v), want %v", err, kv.OutcomeOf(err), ctxErr)
	}
}

func TestDeadline(t *testing.T) {
	for name, test := range map[string]struct {
		timeout time.Duration
		ctx     func(context.Context) (context.Context, context.CancelFunc)
		want    error
	}{
		"the caller's": {0, func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, 50*time.Millisecond)
		}, context.DeadlineExceeded},
		"a cause": {0, func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeoutCause(ctx, 50*time.Millisecond, errors.New("mine"))
		}, context.DeadlineExceeded},
		"cancelled": {0, func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(50*time.Millisecond, cancel)
			return ctx, cancel
		}, context.Canceled},
		"the default": {50 * time.Millisecond, context.WithCancel, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, f := one(t, Config{RequestTimeout: test.timeout})
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				if _, err := c.Revision(ctx); err != nil { // opens the connection
					t.Fatal(err)
				}
				f.Before = hang
				call := func(write bool, fn func(context.Context) error) {
					t.Helper()
					ctx, cancel := test.ctx(t.Context())
					defer cancel()
					wantExpired(t, fn(ctx), test.want, write)
				}
				call(true, func(ctx context.Context) error { _, err := c.Set(ctx, "k", nil); return err })
				call(true, func(ctx context.Context) error { _, err := c.Delete(ctx, "k"); return err })
				call(true, func(ctx context.Context) error { _, err := c.DeleteRange(ctx, kv.All()); return err })
				call(false, func(ctx context.Context) error { _, err := c.Get(ctx, "k"); return err })
				call(false, func(ctx context.Context) error { _, err := c.Revision(ctx); return err })
				call(false, func(ctx context.Context) (err error) {
					for _, err = range c.Scan(ctx, kv.All()) {
					}
					return err
				})
			})
		})
	}
}

// TestDeadlineWhileConnecting checks that a call that expires before there is a connection returns
// OutcomeNotDone.
func TestDeadlineWhileConnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newWorld().client(t, Config{RequestTimeout: 50 * time.Millisecond}, "hole", "hole")
		_, err := c.Set(t.Context(), "k", nil)
		if !errors.Is(err, kv.ErrNoLeader) || !errors.Is(err, context.DeadlineExceeded) || kv.OutcomeOf(err) != kv.OutcomeNotDone {
			t.Errorf("got %v (%v)", err, kv.OutcomeOf(err))
		}
	})
}

// TestDeadlineWhileOpeningSession checks that a write is not sent if it expires while its session
// is being opened.
func TestDeadlineWhileOpeningSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := one(t, Config{})
		f.Before = func(ctx context.Context, _ string) error { <-ctx.Done(); return &kv.Error{Err: ctx.Err()} }
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := c.Set(ctx, "k", nil)
		if !errors.Is(err, context.DeadlineExceeded) || kv.OutcomeOf(err) != kv.OutcomeNotDone || f.Calls("Write") != 0 {
			t.Errorf("got %v (%v)", err, kv.OutcomeOf(err))
		}
	})
}

// TestNoLeaderUntilDeadline tests a server that returns ErrNoLeader at the moment ctx expires.
func TestNoLeaderUntilDeadline(t *testing.T) {
	c, f := one(t, Config{})
	ctx, cancel := context.WithCancel(t.Context())
	f.Before = func(context.Context, string) error {
		cancel()
		return &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrNoLeader}
	}
	if _, err := c.Set(ctx, "k", nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
