package kv

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
)

// TestEnded checks that the error of a canceled call matches the cause of its ctx, but does not seem
// to be the result of this call.
func TestEnded(t *testing.T) {
	mine := errors.New("mine")
	other := &Error{Op: "Get", Outcome: OutcomeNotDone, Err: fmt.Errorf("%w: %w: %w: %w", ErrNotFound, mine, syscall.EIO, context.DeadlineExceeded)}
	ctx, cancel := context.WithCancelCause(t.Context())
	if err := Ended(ctx); err != nil {
		t.Errorf("before the end: %v", err)
	}
	cancel(other)
	err := Ended(ctx)
	if !errors.Is(err, context.Canceled) || !errors.Is(err, mine) {
		t.Errorf("%v matches neither ctx.Err() nor the cause", err)
	}
	if errors.Is(err, ErrNotFound) || errors.Is(err, context.DeadlineExceeded) || OutcomeOf(err) != OutcomeUnknown {
		t.Errorf("%v seems to be the result of this call", err)
	}
	inner, stop := context.WithCancelCause(context.Background())
	if stop(err); Ended(inner) != err {
		t.Errorf("a context that ended because of another one: %v", Ended(inner))
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		t.Errorf("%v seems to come from this call's disk: %v", err, errno)
	}
}
