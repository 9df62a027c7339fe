package wait

import (
	"context"
	"time"
)

// Stall cancels a call that makes no progress.
type Stall struct {
	timer   *time.Timer
	timeout time.Duration
}

// CancelOnStall calls cancel with cause when timeout has passed without progress. The caller must
// stop the Stall.
func CancelOnStall(cancel context.CancelCauseFunc, timeout time.Duration, cause error) Stall {
	return Stall{time.AfterFunc(timeout, func() { cancel(cause) }), timeout}
}

// Progress starts the timeout over, also after Stop.
func (s Stall) Progress() { s.timer.Reset(s.timeout) }

// Allow is like Progress, for one step that has its own limit.
func (s Stall) Allow(d time.Duration) { s.timer.Reset(d) }

// Stop stops the clock until the next Progress or Allow. It reports whether the clock was running.
func (s Stall) Stop() bool { return s.timer.Stop() }

// UnlessStalled returns the result of fn, or cause if fn has not called progress for timeout, or
// the cause of ctx. fn runs on its own goroutine, and may outlive the call. That suits the handler
// of a gRPC stream, whose blocked Send ends only when the handler has returned.
func UnlessStalled(ctx context.Context, timeout time.Duration, cause error, fn func(ctx context.Context, progress func()) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := CancelOnStall(cancel, timeout, cause)
	defer stall.Stop()
	done := make(chan error, 1)
	go func() { done <- fn(ctx, stall.Progress) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
