package queue

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// Work calls do for each job, on up to n goroutines at a time. Any number of processes can work on
// the same queue. Within a process, one call with a large n is more efficient than several calls.
//
// If do returns nil, the job is finished. If it returns an error or panics, the attempt has failed,
// and Work goes on. A value that cannot be decoded fails in the same way. Unless Queue.OnFailure is
// set, Work logs panics and dead letters, up to three of each a minute. The log has the queue, the
// job's ID, the attempt and a panic's stack. It has the error's text only for a runtime.Error.
//
// Work returns when ctx is done, or after an error that does not pass, such as kv.ErrClosed or
// refused credentials. The error is never nil. A remote worker must be allowed to read and write
// Prefix, and to use leases.
//
// # Stopping
//
// When ctx is done, Work takes no more jobs. The contexts of those that are running end after
// Queue.Drain. They stay claimed until do has returned. Before Work returns, it waits for all calls
// of do, and takes up to a few seconds more to store their results. During an outage, it also waits
// for the end of Drain or of its lease, whichever comes first.
//
// # Outages
//
// Work keeps trying while the cluster is unavailable. If the worker cannot renew its lease, a job's
// context ends a fifth of LeaseTTL before another worker may get the job. Work keeps the results of
// jobs, and stores each one unless another worker has taken the job away. After an outage, Work waits
// for LeaseTTL before it takes over the jobs of other workers, so that they have time to reconnect.
//
// # Attempts that do not count
//
// Unless the error wraps ErrPermanent, a failed attempt does not count towards MaxAttempts if:
//
//   - do returns its error after its context has ended, unless Queue.Timeout has ended that.
//   - do returns kv.ErrQuota.
//   - The worker cannot decrypt the job's value, because it has the wrong keys of package encrypt.
//     The failure is reported, and the job runs again after a few seconds.
//   - do returns an error that wraps encrypt.ErrWrongKey or encrypt.ErrNotEncrypted, but not
//     encrypt.ErrChanged. The failure is reported, and the pauses grow to ten minutes.
//
// # Limits
//
// Workers that compete choose at random among the oldest few hundred jobs. Idle workers take turns,
// so if nearly all workers are busy, a job can wait up to a second longer. If the quota leaves no
// space for a long error text, only its first 32 bytes are kept.
//
// While the store is full or has too many leases, a running job may be listed as delayed. It then
// runs again after 10 minutes unless it has finished.
func (q Queue[T]) Work(ctx context.Context, n int, do func(ctx context.Context, job *Job[T]) error) error {
	if err := q.validate(); err != nil {
		return err
	}
	if n < 1 || do == nil {
		return invalid("Work needs a function, and at least one goroutine; n is %d", n)
	}
	c := &crew[T]{q: q, keys: q.keys(), do: do, slots: n, running: map[attemptID]*slot{}, freed: make(chan struct{}, 1)}
	c.repairs = make(chan struct{}, 1)
	c.rewritten = make(chan struct{}, 1)
	c.repairTick = time.Tick(maxIdle)
	wait.Wake(c.repairs)
	var quit context.CancelCauseFunc
	var interrupt func()
	c.taking, quit = context.WithCancelCause(ctx)
	c.jobsCtx, interrupt = endsAfter(c.taking, q.Drain)
	c.quit = func(err error) { quit(err); interrupt() }
	for c.taking.Err() == nil {
		c.shift()
	}
	c.workers.Wait()
	c.panics.endMinute()
	c.deadLetters.endMinute()
	defer c.quit(nil)
	if ctx.Err() != nil {
		return kv.Ended(ctx)
	}
	return context.Cause(c.taking)
}

// endsAfter returns a context that ends d after parent, or after the call if that is later.
func endsAfter(parent context.Context, d time.Duration) (context.Context, func()) {
	if d == 0 {
		return context.WithCancel(parent)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	unhook := context.AfterFunc(parent, func() {
		sleep(ctx, d)
		cancel()
	})
	return ctx, func() { unhook(); cancel() }
}

// crew is a call of Work. It has one worker after another, whose jobs share its slots.
type crew[T any] struct {
	q     Queue[T]
	keys  kv.KV
	do    func(context.Context, *Job[T]) error
	slots int

	taking  context.Context // ends when no more jobs may begin
	jobsCtx context.Context // ends when the running ones must stop
	quit    func(error)     // ends both, after an error that does not pass
	workers sync.WaitGroup
	// overloads is how many grants in a row have failed with kv.ErrOverloaded. Only shift uses it.
	overloads int
	// suspect is a job for which the slots have been emptied, or nil. The next dispatch claims it. That may
	// be the next worker's, which may have got a lease.
	suspect *position
	// lapsed is set when a lease could not be renewed, until the next worker has begun.
	lapsed atomic.Bool

	panics, deadLetters limitedLog
	sweeper             sweeper
	repairs             chan struct{} // wakes repair
	rewritten           chan struct{} // signals that the worker's key may have been written
	repairTick          <-chan time.Time

	freed   chan struct{} // signals that room has grown
	mu      sync.Mutex    // protects the fields below, and the slots
	running map[attemptID]*slot

	piggybacks []*piggyback // wait for the next claim; their jobs are still in running
	accepted   int          // limits piggybacks
}

// worker takes jobs under one lease, or without any while the quota or the limit of leases refuses
// that.
type worker[T any] struct {
	*crew[T]
	lease kv.LeaseID
	name  string

	ctx    context.Context // of its jobs; also ends with the lease
	intake context.Context // ends when it must take no more jobs
	retire func()          // ends intake
	lose   func()          // ends both
	jobs   sync.WaitGroup

	revoked atomic.Bool          // the lease was taken away while the worker could still renew it
	seat    atomic.Pointer[seat] // set by rescue

	departed bool // a worker has gone since rescue last ran; used only by rescue

	// Used only by dispatch:
	version   int64         // of the worker's key; see fence
	seen      kv.Revision   // of the latest claim or fence
	spread    int           // see choose
	ahead     int           // candidates to read in advance
	batch     int           // most jobs in one claim
	removals  int           // most piggybacks in one claim
	claimTime time.Duration // how long a claim takes, on average
}

const (
	graceTime  = 3 * time.Second
	retryPause = 100 * time.Millisecond
	// A worker without a lease claims a job by delaying it by leaselessClaim. After leaselessShift,
	// it asks for a lease again.
	leaselessClaim, leaselessShift = 10 * time.Minute, 5 * time.Second
	// A burst of writes causes the same error as the limit of leases. A worker goes without a lease
	// only if the error outlasts maxOverloads retries, because its jobs may then run twice.
	maxOverloads = 20
)

// shift runs one worker until it takes no more jobs. Its jobs may go on, and keep its lease alive.
func (c *crew[T]) shift() {
	w := &worker[T]{
		crew:     c,
		ahead:    maxClaims,
		batch:    maxClaims,
		removals: maxClaims,
	}
	w.seat.Store(&seat{of: 1})
	w.ctx, w.lose = context.WithCancel(c.jobsCtx)
	w.intake, w.retire = context.WithCancel(w.ctx)
	defer context.AfterFunc(c.taking, w.retire)()
	alive, abandon := context.WithCancel(context.WithoutCancel(c.taking))
	unhook := context.AfterFunc(w.intake, abandon) // a Grant that waits must not delay stopping
	session, err := concurrency.NewSession(alive, c.q.Store, c.q.LeaseTTL)
	c.overloads++
	if !errors.Is(err, kv.ErrOverloaded) {
		c.overloads = 0
	}
	unhook()
	switch {
	case err == nil:
		w.lease, w.name = session.Lease(), fmt.Sprintf("%016x", session.Lease())
		c.workers.Go(func() { w.holdLease(alive, session) })
		w.work(w.fence(w.ctx))
	case errors.Is(err, kv.ErrQuota), c.overloads > maxOverloads:
		defer time.AfterFunc(leaselessShift, w.retire).Stop()
		w.work(nil)
	default:
		w.pause(w.intake, err)
	}
	c.workers.Go(func() {
		defer abandon()
		defer w.lose()
		w.jobs.Wait()
		if session != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(alive), graceTime)
			defer cancel()
			session.Close(ctx) // if this fails, the lease expires by itself
		}
	})
	if w.revoked.Load() { // the next worker would count the attempts that are about to be put back
		w.awaitJobs(graceTime)
	}
}

// holdLease stops the worker when its session ends. The lease may outlast that, because it does not
// run down while the cluster has no leader. So holdLease renews it until ctx is done, and jobs that
// are slow to stop stay claimed.
func (w *worker[T]) holdLease(ctx context.Context, session *concurrency.Session) {
	<-session.Done()
	if errors.Is(session.Err(), kv.ErrLeaseNotFound) {
		w.revoked.Store(true)
	} else if w.intake.Err() == nil {
		w.lapsed.Store(true)
	}
	w.lose()
	interval := w.q.leaseTTL() / 3
	for pause := retryPause; sleep(ctx, pause); {
		try, cancel := context.WithTimeout(ctx, 2*interval) // a late answer is as good
		_, err := w.q.Store.KeepAliveOnce(try, w.lease)
		cancel()
		switch {
		case err == nil:
			pause = interval
		case errors.Is(err, kv.ErrLeaseNotFound), isLasting(err):
			return
		default:
			pause = retryPause
		}
	}
}

// sleep waits for d, and reports whether ctx has lasted that long.
func sleep(ctx context.Context, d time.Duration) bool { return wait.Pause(ctx, nil, d) == nil }

// work dispatches jobs, unless or until there is an error.
func (w *worker[T]) work(err error) {
	// What has cut this worker off may have hit the others too. They get time to return and store
	// their results.
	var truce time.Time
	if err == nil && w.lapsed.Swap(false) {
		truce = time.Now().Add(w.q.leaseTTL())
	}
	watching := w.intake
	if w.lease != 0 {
		watching = w.ctx // a job can be aborted while it drains
	}
	w.workers.Go(func() {
		for w.retry(watching, func(ctx context.Context) error { return w.rescue(ctx, truce) }) == nil {
		}
	})
	w.workers.Go(w.repair)
	for err == nil {
		err = w.dispatch()
	}
	w.retire()
}

func (w *worker[T]) awaitJobs(timeout time.Duration) {
	ended := make(chan struct{})
	w.workers.Go(func() { w.jobs.Wait(); close(ended) })
	wait.Pause(context.Background(), ended, timeout)
}

// retry calls fn until it succeeds. It returns an error only if the worker is stopping.
func (w *worker[T]) retry(ctx context.Context, fn func(context.Context) error) error {
	for ctx.Err() == nil {
		err := fn(ctx)
		if err == nil {
			return nil
		}
		if err := w.pause(ctx, err); err != nil {
			return err
		}
	}
	return kv.Ended(ctx)
}

// pause waits before a failed call is repeated. If that would not help, it stops the worker and
// returns err.
func (w *worker[T]) pause(ctx context.Context, err error) error {
	if isLasting(err) {
		w.quit(err)
		return err
	}
	if errors.Is(err, kv.ErrLeaseNotFound) {
		if w.ctx.Err() == nil {
			w.revoked.Store(true)
		}
		w.lose()
		return err
	}
	sleep(ctx, retryPause)
	return nil
}

// withGrace returns a context for a write that settles a job. It outlasts the worker's lease,
// unless Work is stopping. Then it ends graceTime after the contexts of the worker's jobs, or after
// the call if that is later. Stopping therefore does not usually leave the outcome of a write
// unknown, and does not spend all of Drain on a cluster that has gone.
func (w *worker[T]) withGrace() (context.Context, func()) {
	over, end := context.WithCancel(context.WithoutCancel(w.ctx))
	unhook := context.AfterFunc(w.taking, func() {
		select {
		case <-w.ctx.Done():
			end()
		case <-over.Done():
		}
	})
	ctx, cancel := endsAfter(over, graceTime)
	return ctx, func() { unhook(); cancel(); end() }
}

// commit runs a transaction whose result does not matter.
func (w *worker[T]) commit(ctx context.Context, t kv.Txn) error {
	_, err := w.keys.Txn(ctx, t)
	return unlessDone(err)
}

// unlessDone returns nil for the error of a write that has taken effect.
func unlessDone(err error) error {
	if kv.OutcomeOf(err) == kv.OutcomeDone {
		return nil
	}
	return err
}
