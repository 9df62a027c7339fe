package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
)

// Work calls do for each job, on up to n goroutines at a time. Any number of processes can work on the
// same queue. Within a process, one call with a large n is more efficient than several calls.
//
// If do returns nil, the job is finished. If it returns an error or panics, the attempt has failed, and
// Work goes on. A value that cannot be decoded fails in the same way.
//
// do must return soon after its context is done. That happens when ctx is done, and when the worker's
// lease may have ended, so that another worker may get the job. If do then returns an error, Work puts the
// job back without counting the attempt.
//
// Work keeps trying while the cluster is unavailable. It returns when ctx is done, or after an error that
// does not pass, such as kv.ErrClosed or kv.ErrPermissionDenied. It waits for all calls of do first, and
// takes up to a few seconds more to store their results. The error is never nil.
func (q Queue[T]) Work(ctx context.Context, n int, do func(ctx context.Context, job *Job[T]) error) error {
	if err := q.validate(); err != nil {
		return err
	}
	if n < 1 || do == nil {
		return invalid("Work needs a function, and at least one goroutine; n is %d", n)
	}
	err := concurrency.Run(ctx, q.Store, q.LeaseTTL, func(s *concurrency.Session) error {
		w := &worker[T]{q: q, keys: q.keys(), do: do, lease: s.Lease(), name: fmt.Sprintf("%016x", s.Lease()),
			slots: n, batch: maxClaims, running: map[attemptID]bool{}, freed: make(chan struct{}, 1)}
		return w.work(s.Context())
	})
	if ctx.Err() != nil {
		return kv.Ended(ctx)
	}
	return err
}

// worker is a call of Work during one session.
type worker[T any] struct {
	q     Queue[T]
	keys  kv.KV
	do    func(context.Context, *Job[T]) error
	lease kv.LeaseID
	name  string
	slots int

	ctx  context.Context // ends with the session, or after an error that does not pass
	stop context.CancelCauseFunc
	jobs sync.WaitGroup

	// Used only by dispatch:
	version int64       // of the worker's key; see fence
	seen    kv.Revision // of the latest claim or fence
	spread  int         // see choose
	batch   int         // most jobs in one claim

	freed   chan struct{} // signals that running has shrunk
	mu      sync.Mutex    // protects running
	running map[attemptID]bool
}

type attemptID struct {
	job     string
	claimed kv.Revision
}

const (
	graceTime  = 3 * time.Second
	retryPause = 100 * time.Millisecond
)

func (w *worker[T]) work(session context.Context) error {
	w.ctx, w.stop = context.WithCancelCause(session)
	defer w.stop(nil)
	var rescue sync.WaitGroup
	rescue.Go(func() {
		for w.retry(w.ctx, w.rescue) == nil {
		}
	})
	for err := w.fence(); err == nil; {
		err = w.dispatch()
	}
	rescue.Wait()
	w.jobs.Wait()
	return context.Cause(w.ctx)
}

// lasting lists the errors after which trying again does not help.
var lasting = []error{kv.ErrClosed, kv.ErrRemoved, kv.ErrPermissionDenied, kv.ErrInvalidArgument, kv.ErrTooLarge, kv.ErrCorrupt,
	kv.ErrWrongCluster, kv.ErrLeaseNotFound}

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

// pause waits before a failed call is repeated. If that would not help, it stops the worker and returns err.
func (w *worker[T]) pause(ctx context.Context, err error) error {
	if slices.ContainsFunc(lasting, func(e error) bool { return errors.Is(err, e) }) {
		w.stop(err)
		return err
	}
	select {
	case <-time.After(retryPause):
	case <-ctx.Done():
	}
	return nil
}

// withGrace returns a context for a write. It ends graceTime after the worker has begun to stop, or after
// the call if that is later. Stopping therefore does not usually leave the outcome of a write unknown.
func (w *worker[T]) withGrace() (context.Context, func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(w.ctx))
	unhook := context.AfterFunc(w.ctx, func() {
		select {
		case <-time.After(graceTime):
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, func() { unhook(); cancel() }
}

// commit runs a transaction whose result does not matter.
func (w *worker[T]) commit(ctx context.Context, t kv.Txn) error {
	if _, err := w.keys.Txn(ctx, t); kv.OutcomeOf(err) != kv.OutcomeDone {
		return err
	}
	return nil
}

func (w *worker[T]) start(p position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running[attemptID{p.id, p.rev}] = true
	w.jobs.Go(func() { w.run(p) })
}

func (w *worker[T]) release(p position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.running, attemptID{p.id, p.rev})
	select {
	case w.freed <- struct{}{}:
	default:
	}
}

// free waits until the worker has room for jobs, and returns how many. It returns 0 if the worker is
// stopping.
func (w *worker[T]) free() int {
	for w.ctx.Err() == nil {
		w.mu.Lock()
		n := w.slots - len(w.running)
		w.mu.Unlock()
		if n > 0 {
			return n
		}
		select {
		case <-w.freed:
		case <-w.ctx.Done():
		}
	}
	return 0
}

// list returns the positions in r.
func (w *worker[T]) list(ctx context.Context, r kv.Range, opts ...kv.ScanOption) (out []position, err error) {
	for item, err := range w.keys.Scan(ctx, r, opts...) {
		if err != nil {
			return nil, err
		}
		p, err := w.q.parse(item)
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

// awaitChange waits for an event below prefix after rev.
func (w *worker[T]) awaitChange(ctx context.Context, prefix string, rev kv.Revision, kind kv.WatchOption) error {
	for _, err := range w.keys.Watch(ctx, kv.Prefix(prefix), kv.AfterRevision(rev), kind) {
		return err
	}
	return nil
}
