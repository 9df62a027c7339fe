package kvimpl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/retry"
	"github.com/replkv/replkv/kv"
)

// retryPause is the pause after a failed attemptKeepAlive.
const retryPause = 100 * time.Millisecond

// KeepAlive keeps a lease alive until ctx or stop is done. stop is done when the store or client closes.
//
// once sends a single keep-alive and returns the TTL. KeepAlive calls it three times per TTL. A call may
// take at most timeout, and no longer than the lease has left, because a call that tries several
// members must reach a working one in time. After an error, KeepAlive tries again, unless final or over
// returns true for an error that does not pass by itself. over may be nil.
func KeepAlive(ctx, stop context.Context, timeout time.Duration, once func(context.Context) (time.Duration, error), over func(error) bool) error {
	for {
		asked := time.Now()
		wait, err := attemptKeepAlive(ctx, timeout, once)
		switch {
		case err == nil:
			wait /= 3
			timeout = min(timeout, 2*wait)
			wait -= time.Since(asked) // the lease may have been renewed long before the answer
		case ctx.Err() != nil && !errors.Is(err, ctx.Err()):
			return &kv.Error{Op: "KeepAlive", Outcome: kv.OutcomeOf(err), Err: fmt.Errorf("%w: %w", kv.Ended(ctx), err)}
		case ctx.Err() != nil || !retry.Passes(err) && (final(err) || over != nil && over(err)):
			return err
		default:
			wait = retryPause
		}
		select {
		case <-time.After(wait):
		case <-stop.Done():
			return &kv.Error{Op: "KeepAlive", Outcome: kv.OutcomeOf(err), Err: context.Cause(stop)}
		case <-ctx.Done():
			return &kv.Error{Op: "KeepAlive", Outcome: kv.OutcomeOf(err), Err: kv.Ended(ctx)}
		}
	}
}

func attemptKeepAlive(ctx context.Context, timeout time.Duration, once func(context.Context) (time.Duration, error)) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return once(ctx)
}

// final reports whether all further attempts would fail too.
func final(err error) bool {
	for _, e := range []error{kv.ErrLeaseNotFound, kv.ErrInvalidArgument, kv.ErrRemoved, kv.ErrStaleIdentity, kv.ErrWrongCluster} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
