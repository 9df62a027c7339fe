package netlimit

import (
	"sync/atomic"
	"time"
)

// flowStep is how many bytes a connection must move to count as moving. Pings and occasional small
// calls take too long to reach it, so they keep no stalled transfer's room.
const flowStep = 16 << 10

// flow is one direction of a connection.
type flow struct {
	bytes atomic.Int64 // so far
	moved atomic.Int64 // when bytes last passed a multiple of flowStep
}

// add counts n bytes, and returns the total.
func (f *flow) add(l *Listener, n int) int64 {
	total := f.bytes.Add(int64(n))
	if total/flowStep != (total-int64(n))/flowStep {
		f.moved.Store(l.now())
	}
	return total
}

// still returns for how long nothing has moved, counted from since at the earliest.
func (f *flow) still(l *Listener, since int64) time.Duration {
	return time.Duration(l.now() - max(since, f.moved.Load()))
}
