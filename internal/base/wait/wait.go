// Package wait waits for time, for a signal, for a lock, for several calls, or for one that may
// never return.
package wait

import (
	"context"
	"time"
)

// Pause waits for d, or until wake delivers or ctx is done. Only in the last case does it return an
// error, which is the cause of ctx. wake may be nil.
func Pause(ctx context.Context, wake <-chan struct{}, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}

// Retry pauses briefly before the next attempt. It returns early if wake delivers or ctx is done.
func Retry(ctx context.Context, wake <-chan struct{}) { Pause(ctx, wake, 10*time.Millisecond) }

// Wake signals a channel of capacity 1, unless a signal is waiting already.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
