// Package wait waits for time, for a signal, for a lock, for several calls, or for one that may never return.
package wait

import (
	"context"
	"sync"
	"time"
)

// Pause waits for d, or until wake delivers or ctx is done. wake may be nil.
func Pause(ctx context.Context, wake <-chan struct{}, d time.Duration) {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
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

// All calls ask for all items at once, and returns the results in the same order.
func All[T, R any](items []T, ask func(T) R) []R {
	results := make([]R, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { results[i] = ask(item) })
	}
	wg.Wait()
	return results
}
