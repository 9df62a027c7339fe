package lease

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// Ask sends a request about leases to the leader.
type Ask func(ctx context.Context, ids []kv.LeaseID) ([]State, error)

const (
	// MaxIDs limits the number of leases in a request to the leader.
	MaxIDs = 4096
	// maxCalls limits how many callers of this member can be waiting at once. Further calls fail with
	// kv.ErrOverloaded.
	maxCalls = 64 << 10
)

// Calls combines the requests of concurrent callers. While a request to the leader is in progress,
// new callers wait for the next one. A caller never joins a request that has already been sent.
type Calls struct {
	ctx       context.Context // the store's context
	askLeader Ask
	wake      chan struct{} // receives a value when a caller is waiting; capacity 1

	mu    sync.Mutex // protects the field below
	queue []*call
}

type call struct {
	id    kv.LeaseID
	until time.Time   // the caller's deadline
	done  chan answer // capacity 1
	left  bool        // the caller has returned; protected by Calls.mu
}

type answer struct {
	state State
	err   error
}

// NewCalls returns Calls that stop when ctx, the store's context, ends.
func NewCalls(ctx context.Context, ask Ask) *Calls {
	return &Calls{ctx: ctx, askLeader: ask, wake: make(chan struct{}, 1)}
}

// Do asks the leader about a lease. over is true if ctx or limit ended first.
func (c *Calls) Do(ctx, limit context.Context, id kv.LeaseID) (s State, over bool, err error) {
	p := &call{id: id, done: make(chan answer, 1)}
	var ok bool
	if p.until, ok = ctx.Deadline(); !ok {
		p.until, _ = limit.Deadline()
	}
	if err := c.add(p); err != nil {
		return s, false, err
	}
	select {
	case a := <-p.done:
		return a.state, false, a.err
	case <-ctx.Done():
	case <-limit.Done():
	}
	c.leave(p)
	return s, true, nil
}

func (c *Calls) add(p *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) >= maxCalls {
		return fmt.Errorf("%w: %d lease calls are waiting, which is the limit", kv.ErrOverloaded, len(c.queue))
	}
	c.queue = append(c.queue, p)
	wait.Wake(c.wake)
	return nil
}

func (c *Calls) leave(p *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.left = true
	c.queue = slices.DeleteFunc(c.queue, func(o *call) bool { return o == p })
}

// take removes the calls for one request from the queue, and returns them together with their
// latest deadline.
func (c *Calls) take() (calls []*call, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := min(len(c.queue), MaxIDs)
	calls = slices.Clone(c.queue[:n])
	c.queue = slices.Delete(c.queue, 0, n)
	for _, p := range calls {
		if p.until.After(until) {
			until = p.until
		}
	}
	return calls, until
}

// Run sends requests until the store is closed.
func (c *Calls) Run() {
	for {
		select {
		case <-c.wake:
		case <-c.ctx.Done():
			return
		}
		for {
			calls, until := c.take()
			if len(calls) == 0 {
				break
			}
			c.ask(calls, until)
		}
	}
}

func (c *Calls) ask(calls []*call, until time.Time) {
	ctx, cancel := context.WithDeadline(c.ctx, until)
	defer cancel()
	ids := make([]kv.LeaseID, len(calls))
	for i, p := range calls {
		ids[i] = p.id
	}
	states, err := c.askLeader(ctx, ids)
	var pending []*call
	for i, p := range calls {
		a := answer{err: err}
		if err == nil {
			if a.state = states[i]; a.state.Pending {
				pending = append(pending, p)
				continue
			}
		}
		p.done <- a
	}
	c.again(pending)
}

// again requeues pending calls, unless their callers have returned.
func (c *Calls) again(calls []*call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range calls {
		if !p.left {
			c.queue = append(c.queue, p)
		}
	}
}
