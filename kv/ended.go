package kv

import (
	"context"
	"errors"
)

// result is an error that describes the result of a single call.
type result struct{ text string }

func newResult(text string) error { return &result{text} }

func (r *result) Error() string { return r.text }

// Ended returns why a call's ctx is done, or nil if it is not. The error matches ctx.Err() and the
// cause of ctx. It is exported for implementations of KV.
//
// The cause is often the error of another call. An errgroup, for example, cancels its context with
// the first error of any goroutine. If that goroutine did not find its key, other calls must not seem
// to have had the same result. So the error does not match ErrNotFound and the like, and errors.As
// finds nothing in the cause.
func Ended(ctx context.Context) error {
	cause := context.Cause(ctx)
	// A context may have been canceled with what Ended returned for another one.
	if _, inner := cause.(*ended); inner || cause == nil || cause == ctx.Err() || cause == context.DeadlineExceeded {
		return cause
	}
	return &ended{ctx.Err(), cause}
}

type ended struct{ err, cause error }

func (e *ended) Error() string {
	if errors.Is(e.cause, e.err) {
		return e.cause.Error()
	}
	return e.cause.Error() + ": " + e.err.Error()
}

func (e *ended) Unwrap() error { return e.err }

func (e *ended) Is(target error) bool {
	_, isResult := target.(*result)
	isResult = isResult || target == ErrNoLeader || target == ErrOverloaded
	return !isResult && target != context.Canceled && target != context.DeadlineExceeded && errors.Is(e.cause, target)
}
