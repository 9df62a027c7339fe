package wait

import (
	"context"
	"sync/atomic"
)

// Chore is work that one goroutine does whenever others ask for it. Create it with NewChore.
type Chore struct {
	asked   chan struct{}
	pending atomic.Int32
}

// NewChore returns a Chore that nobody has asked for.
func NewChore() *Chore { return &Chore{asked: make(chan struct{}, 1)} }

// Ask has the work begin once more. It does not block. Requests that are waiting count as one.
func (c *Chore) Ask() {
	c.pending.Add(1)
	select {
	case c.asked <- struct{}{}:
	default:
		c.pending.Add(-1)
	}
}

// Run calls work for each request, until ctx is done.
func (c *Chore) Run(ctx context.Context, work func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.asked:
		}
		work()
		c.pending.Add(-1)
	}
}

// Pending reports whether the work has been asked for, and has not ended yet.
func (c *Chore) Pending() bool { return c.pending.Load() > 0 }
