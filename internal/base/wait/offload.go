package wait

import (
	"context"
	"time"

	"github.com/replkv/replkv/kv"
)

const (
	// maxWorkers limits how many functions run at a time. Each may occupy a thread for as long as
	// the disk hangs, and the runtime ends a process that has 10,000 threads.
	maxWorkers = 1024
	// idleTime is how long a worker waits for another function. Workers are reused, because growing
	// a new goroutine's stack takes as long as a short read.
	idleTime = time.Second
)

// Pool is a set of workers that grows and shrinks as needed.
type Pool struct {
	ctx     context.Context
	jobs    chan func()   // idle workers receive from it
	workers chan struct{} // semaphore
}

// NewPool returns a pool whose workers end when ctx is done.
func NewPool(ctx context.Context) *Pool {
	return &Pool{ctx: ctx, jobs: make(chan func()), workers: make(chan struct{}, maxWorkers)}
}

// Offload returns the results of fn. If ctx or limit is done first, Offload returns the cause, and
// fn may keep running. In that case, discard is called with the value if fn succeeds. discard may
// be nil. limit must end no later than the pool's context. If p is nil, fn runs on a new goroutine.
// fn does not start if a context is done already.
func Offload[T any](ctx, limit context.Context, p *Pool, fn func() (T, error), discard func(T)) (T, error) {
	return OffloadInSlot(ctx, limit, p, nil, fn, discard)
}

// OffloadInSlot is like Offload, but first waits for a slot, which stays taken while fn runs.
func OffloadInSlot[T any](ctx, limit context.Context, p *Pool, slots Slots, fn func() (T, error), discard func(T)) (T, error) {
	var value, none T
	if !slots.take(ctx, limit) {
		return none, cause(ctx, limit)
	}
	var err error
	done := make(chan struct{})
	job := func() {
		value, err = fn()
		slots.Release()
		close(done)
	}
	if over(ctx, limit) || !p.start(ctx, limit, job) {
		slots.Release()
		return none, cause(ctx, limit)
	}
	select {
	case <-done:
		return value, err
	case <-ctx.Done():
	case <-limit.Done():
	}
	if discard != nil {
		go func() {
			<-done
			if err == nil {
				discard(value)
			}
		}()
	}
	return none, cause(ctx, limit)
}

func over(ctx, limit context.Context) bool { return ctx.Err() != nil || limit.Err() != nil }

func cause(ctx, limit context.Context) error {
	if ctx.Err() != nil {
		return kv.Ended(ctx)
	}
	return context.Cause(limit)
}

// Go runs job on an idle worker, or on a new one. It never waits.
func (p *Pool) Go(job func()) {
	select {
	case p.jobs <- job:
		return
	default:
	}
	select {
	case p.workers <- struct{}{}:
		go p.work(job)
	default:
		go job()
	}
}

// start passes job to a worker. It returns false if a context is done before a worker is available.
func (p *Pool) start(ctx, limit context.Context, job func()) bool {
	if p == nil {
		go job()
		return true
	}
	select {
	case p.jobs <- job:
		return true
	default:
	}
	select {
	case p.jobs <- job:
	case p.workers <- struct{}{}:
		go p.work(job)
	case <-ctx.Done():
		return false
	case <-limit.Done():
		return false
	}
	return true
}

// work runs job, and then others until none has arrived for a whole idleTime.
func (p *Pool) work(job func()) {
	defer func() { <-p.workers }()
	job()
	tick := time.NewTicker(idleTime)
	defer tick.Stop()
	for used := true; ; {
		select {
		case job := <-p.jobs:
			job()
			used = true
		case <-tick.C:
			if !used {
				return
			}
			used = false
		case <-p.ctx.Done():
			return
		}
	}
}
