// Package call gives all calls on a member their deadlines, and says why a call has failed.
package call

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/kv"
)

// A Member knows the leader, or why there is none.
type Member interface {
	Leader() (id, addr string, self bool)
	// NoLeader returns a kv.ErrNoLeader that says what prevents an election.
	NoLeader() error
}

// Calls is shared by the calls on one member.
type Calls struct {
	member Member
	alone  bool
	limits limits
}

// New returns the Calls of a member. ctx ends when the member stops, and its cause is the error for
// later calls. timeout is the RequestTimeout. alone is true for a store without a network.
func New(ctx context.Context, timeout time.Duration, alone bool, m Member) *Calls {
	return &Calls{member: m, alone: alone, limits: limits{ctx: ctx, timeout: timeout}}
}

// errTimeout is the cause of a context that ended because of RequestTimeout.
var errTimeout error = timeoutError{}

type timeoutError struct{}

func (timeoutError) Error() string { return "request timed out" }

func (timeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

// Waited is the error of a call that has ended while it was waiting for something that is known.
type Waited struct {
	While string // what was going on
	Err   error
}

func (w *Waited) Error() string { return w.Err.Error() + ", while " + w.While }
func (w *Waited) Unwrap() error { return w.Err }

// Deadline applies RequestTimeout if ctx has no deadline.
func (c *Calls) Deadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, c.limits.timeout, errTimeout)
}

// Limit returns a context that ends when the store stops. If ctx has no deadline of its own, the
// context also ends after RequestTimeout.
func (c *Calls) Limit(ctx context.Context) context.Context {
	if _, ok := ctx.Deadline(); ok {
		return c.limits.ctx
	}
	return c.limits.at(time.Now()).ctx
}

// Check returns an error if the store is closed or ctx is done.
func (c *Calls) Check(ctx context.Context) error {
	if c.limits.ctx.Err() != nil {
		return WithCtx(ctx, context.Cause(c.limits.ctx))
	}
	if ctx.Err() != nil {
		return WithCtx(ctx, kv.Ended(ctx))
	}
	return nil
}

// WithCtx makes err match ctx.Err() if ctx is done. Another member may notice the deadline a
// moment earlier, so WithCtx waits for a deadline that is about to pass.
func WithCtx(ctx context.Context, err error) error {
	if d, ok := ctx.Deadline(); ok && time.Until(d) < 5*time.Millisecond {
		<-ctx.Done()
	}
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		return fmt.Errorf("%w: %w", err, ctx.Err())
	}
	return err
}

// Wrap returns the *Error for a failed call. It names the leader if this member knows one. A member
// without an address has no peers, so its errors do not name a leader.
func (c *Calls) Wrap(op string, outcome kv.Outcome, err error) error {
	e := &kv.Error{Op: op, Outcome: outcome, Err: err}
	if !c.alone && c.limits.ctx.Err() == nil {
		e.LeaderID, e.LeaderAddr, _ = c.member.Leader()
	}
	return e
}

// Failed returns the error for a failed call. It matches ErrClosed if the store has stopped, and
// ErrNoLeader if the call timed out while there was no leader.
func (c *Calls) Failed(ctx context.Context, op string, outcome kv.Outcome, err error) error {
	if inner, ok := errors.AsType[*kv.Error](err); ok {
		err = inner.Err
	}
	switch {
	case c.limits.ctx.Err() == nil:
		err = c.leaderless(WithCtx(ctx, err))
	case errors.Is(err, kv.ErrClosed):
		err = WithCtx(ctx, context.Cause(c.limits.ctx))
	default:
		err = WithCtx(ctx, fmt.Errorf("%w: %w", context.Cause(c.limits.ctx), err))
	}
	return c.Wrap(op, outcome, err)
}

// NoLeader returns a kv.ErrNoLeader that says what prevents an election.
func (c *Calls) NoLeader() error { return c.member.NoLeader() }

// leaderless adds an explanation to err if it can: why there is no leader, or how long the call
// waited.
func (c *Calls) leaderless(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		if id, _, _ := c.member.Leader(); id == "" {
			return fmt.Errorf("%w (%w)", c.member.NoLeader(), err)
		}
		if errors.Is(err, errTimeout) {
			timeout := fmt.Errorf("%w after %v", errTimeout, c.limits.timeout)
			if w, ok := errors.AsType[*Waited](err); ok {
				return &Waited{While: w.While, Err: timeout}
			}
			return timeout
		}
	}
	if errors.Is(err, kv.ErrNoLeader) && err.Error() == kv.ErrNoLeader.Error() { // err gives no details
		return c.member.NoLeader()
	}
	return err
}
