package raftlog

import (
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// call is an operation with a deadline. If the deadline passes before end is called, the store
// fails.
type call struct {
	failed   *failure
	op       string
	deadline time.Duration
	watchdog wait.Watchdog
}

// begin starts the timer for an operation. It returns nil if deadline is not positive, which means
// that there is no limit.
func (f *failure) begin(op string, deadline time.Duration) *call {
	if deadline <= 0 {
		return nil
	}
	c, _ := f.calls.Get().(*call)
	if c == nil {
		c = &call{failed: f}
	}
	c.op, c.deadline = op, deadline
	c.watchdog.Start(c, deadline)
	return c
}

// Progressed implements wait.Watched. The deadline of a call is fixed.
func (c *call) Progressed() bool { return false }

// Overdue implements wait.Watched.
func (c *call) Overdue() { c.failed.fail(stalled(c.op, c.deadline)) }

// end stops the timer. c may be nil, and must not be used afterwards.
func (c *call) end() {
	if c == nil {
		return
	}
	c.watchdog.Stop()
	c.failed.calls.Put(c)
}

func stalled(op string, deadline time.Duration) error {
	return fmt.Errorf("%w: %s took longer than %v", ErrStalled, op, deadline)
}
