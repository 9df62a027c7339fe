// Package keepalive contains the loop that keeps a lease alive, for both the embedded store and the
// remote client.
package keepalive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/kv"
)

// retryPause is the pause after a failed attempt.
const retryPause = 100 * time.Millisecond

// Run keeps a lease alive until ctx or stop is done. stop is done when the store or client closes.
//
// once sends a single keep-alive and returns the TTL. Run calls it three times per TTL. A call may
// take at most patience, and no longer than the lease has left, because a call that tries several
// members must reach a working one in time. After an error, Run tries again, unless final or over
// returns true for that error. over may be nil.
func Run(ctx, stop context.Context, patience time.Duration, once func(context.Context) (time.Duration, error), over func(error) bool) error {
	for {
		wait, err := attempt(ctx, patience, once)
		switch {
		case err == nil:
			wait /= 3
			patience = min(patience, 2*wait)
		case ctx.Err() != nil && !errors.Is(err, ctx.Err()):
			return &kv.Error{Op: "KeepAlive", Outcome: kv.OutcomeOf(err), Err: fmt.Errorf("%w: %w", kv.Ended(ctx), err)}
		case ctx.Err() != nil || final(err) || over != nil && over(err):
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

func attempt(ctx context.Context, patience time.Duration, once func(context.Context) (time.Duration, error)) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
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
