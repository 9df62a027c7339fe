package wait

import (
	"cmp"
	"context"
	"io"
	"time"
)

// First returns the result of the first of n attempts that succeeds, or the first error. It begins
// the next attempt when one fails, or after headStart. It closes the results that come too late. n
// must be positive.
func First[T io.Closer](ctx context.Context, n int, headStart time.Duration, try func(ctx context.Context, i int) (T, error)) (none T, first error) {
	type result struct {
		value T
		err   error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for started, failed := 0, 0; failed < n; {
		var next <-chan time.Time
		if started < n {
			go func(i int) {
				value, err := try(ctx, i)
				select {
				case results <- result{value, err}:
				case <-returned:
					if err == nil {
						value.Close()
					}
				}
			}(started)
			started, next = started+1, time.After(headStart)
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.value, nil
			}
			failed, first = failed+1, cmp.Or(first, r.err)
		}
	}
	return none, first
}
