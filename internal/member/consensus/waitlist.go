package consensus

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/kv"
)

// waitList wakes goroutines when a number, such as the applied index, reaches the value that each
// is waiting for.
type waitList struct {
	known atomic.Uint64 // copy of at, so that wait does not need the lock if the value has already been reached

	mu      sync.Mutex // guards the fields below
	at      uint64     // the latest value
	waiters []waiter
}

type waiter struct {
	want uint64
	ch   chan struct{}
}

// advance raises the number to n, unless it is already higher, and wakes the goroutines that were
// waiting for n or a lower value.
func (w *waitList) advance(n uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n <= w.at {
		return
	}
	w.at = n
	w.known.Store(n)
	keep := w.waiters[:0]
	for _, x := range w.waiters {
		if x.want <= n {
			close(x.ch)
		} else {
			keep = append(keep, x)
		}
	}
	clear(w.waiters[len(keep):])
	w.waiters = keep
}

// lower lowers the number to n, unless it is already lower.
func (w *waitList) lower(n uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.at = min(w.at, n)
	w.known.Store(w.at)
}

// wait returns nil once the number is at least want. If ctx or limit ends first, wait returns its
// cause.
func (w *waitList) wait(ctx, limit context.Context, want uint64) error {
	if w.known.Load() >= want {
		return nil
	}
	w.mu.Lock()
	if w.at >= want {
		w.mu.Unlock()
		return nil
	}
	x := waiter{want, make(chan struct{})}
	w.waiters = append(w.waiters, x)
	w.mu.Unlock()
	select {
	case <-x.ch:
		return nil
	case <-ctx.Done():
		w.leave(x)
		return kv.Ended(ctx)
	case <-limit.Done():
		w.leave(x)
		return context.Cause(limit)
	}
}

func (w *waitList) leave(x waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiters = slices.DeleteFunc(w.waiters, func(o waiter) bool { return o.ch == x.ch })
}
