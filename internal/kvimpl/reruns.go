package kvimpl

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// reruns is how often an Update has had to run its function again.
//
// The deadline of such an Update can fall into any step: a wait, a read of the function, or the
// commit. Each step adds the cause to its own error, because Update returns the function's error
// unchanged.
type reruns int32

func (n reruns) String() string {
	return fmt.Sprintf("the data that the transaction read changed %d times before it could commit", int(n))
}

// explain adds the reruns to the text of an error that says that the call's time is up. The result
// does not match ErrConflict, because that would claim an answer to the caller's own conditions,
// and the last commit may yet succeed.
func (n reruns) explain(err error) error {
	if n == 0 || !(errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)) {
		return err
	}
	if e, ok := err.(*kv.Error); ok {
		out := *e
		out.Err = fmt.Errorf("%w: %v", e.Err, n)
		return &out
	}
	return fmt.Errorf("%w: %v", err, n)
}
