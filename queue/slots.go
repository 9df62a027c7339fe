package queue

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// This file keeps track of the attempts that a call of Work has in hand.

type attemptID struct {
	job     string
	claimed kv.Revision
}

func (p position) attempt() attemptID { return attemptID{p.id, p.rev} }

// slot is an attempt, from its claim until its result is stored.
type slot struct {
	began    time.Time
	alone    bool
	returned bool         // only the result is left to store
	revoked  *atomic.Bool // of its worker

	cancel    context.CancelCauseFunc // ends the context of the job's function
	leaseless bool
	finishing atomic.Bool // see Job
}

// stuck reports whether the attempt goes on although its lease was revoked.
func (s *slot) stuck() bool { return !s.returned && s.revoked.Load() }

func (w *worker[T]) start(p position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ctx, cancel := context.WithCancelCause(w.ctx)
	s := &slot{
		began:     time.Now(),
		alone:     p.Alone,
		revoked:   &w.revoked,
		cancel:    cancel,
		leaseless: p.Claimed,
	}
	w.running[p.attempt()] = s
	w.jobs.Go(func() {
		defer cancel(nil)
		w.run(ctx, p, s)
	})
}

func (c *crew[T]) returned(p position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running[p.attempt()].returned = true
}

func (c *crew[T]) release(p position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.running, p.attempt())
	wait.Wake(c.freed)
}

// whyLost returns why an attempt without a lease has failed, or nil if this crew is going to store
// its result.
func (c *crew[T]) whyLost(p position) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch s := c.running[p.attempt()]; {
	case s == nil:
		return errOrphan
	case s.stuck():
		return errStuck
	}
	return nil
}

// freeSlots returns how many more jobs may begin.
func (c *crew[T]) freeSlots() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.running) == 1 {
		for _, s := range c.running {
			if s.alone && !s.stuck() {
				return 0
			}
		}
	}
	return c.slots - len(c.running) + len(c.piggybacks)
}

// busyFor returns the age of the oldest attempt, and whether there is any.
func (c *crew[T]) busyFor() (age time.Duration, busy bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.running {
		age = max(age, time.Since(s.began))
	}
	return age, len(c.running) > 0
}

// awaitSlots waits until at least n jobs may begin, and returns how many. It returns 0 if ctx ends
// first.
func (c *crew[T]) awaitSlots(ctx context.Context, n int) int {
	for ctx.Err() == nil {
		if free := c.freeSlots(); free >= n {
			return free
		}
		select {
		case <-c.freed:
		case <-ctx.Done():
		}
	}
	return 0
}

// free waits until the worker has room for jobs, and returns how many. It returns 0 if the worker
// is stopping.
func (w *worker[T]) free() int {
	free := w.awaitSlots(w.intake, 1)
	if w.taking.Err() != nil { // the job that has made room may have stopped Work, and intake ends a moment later
		w.retire()
		return 0
	}
	return free
}
