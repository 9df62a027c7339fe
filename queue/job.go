package queue

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/kv"
)

var (
	// ErrPermanent makes a job a dead letter without further attempts, if its error wraps
	// ErrPermanent.
	ErrPermanent = errors.New("permanent failure")
	// ErrLost means that an attempt no longer has its job. The job is finished or aborted, or
	// the worker has lost its lease, and another attempt takes over.
	ErrLost = errors.New("this attempt no longer has the job")

	errTimeout = fmt.Errorf("the attempt has reached the queue's Timeout: %w", context.DeadlineExceeded)
)

// Job is one attempt to run a job.
type Job[T any] struct {
	ID        string // the same in all attempts
	Value     T
	Attempt   int    // 1 for the first attempt
	LastError string // why the previous attempt failed
	// Period is when the period began for which Every or Repeat has added the job, in UTC. It is
	// zero for other jobs.
	Period time.Time

	store     kv.KV
	prefix    string
	at        position
	finishing *atomic.Bool // set by Finish, whether or not its transaction commits
}

// Finish removes the job from the queue when tx commits. tx must belong to an Update of a store
// that contains the queue. Finish returns ErrLost if the attempt no longer has the job. Return that
// error from the Update's function: its other writes then take effect exactly once for each job.
//
// Once the transaction has committed, it does not matter what the job's function returns.
func (j *Job[T]) Finish(tx *kv.Tx) error {
	if j.finishing == nil {
		return invalid("the job does not come from Work")
	}
	j.finishing.Store(true)
	tx = tx.For(j.store).Sub(j.prefix)
	item, err := tx.Get(j.at.key)
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return err
	}
	if item.ModRevision != j.at.rev {
		return notDone(fmt.Errorf("job %s: %w", j.at.id, ErrLost))
	}
	return errors.Join(tx.Delete(j.at.key), tx.Delete(valueKeys+j.at.id))
}

// run makes one attempt at a job that the worker has claimed, and stores the result.
func (w *worker[T]) run(ctx context.Context, p position, s *slot) {
	defer w.release(p)
	job := &Job[T]{
		ID:        p.id,
		Attempt:   p.Attempts,
		LastError: p.Error,
		Period:    periodOf(p.id),
		store:     w.q.Store,
		prefix:    w.q.Prefix,
		at:        p,
		finishing: &s.finishing,
	}
	err := errors.New("the job's goroutine has exited")
	defer func() {
		interrupted := w.ctx.Err() != nil
		w.returned(p)
		ctx, cancel := w.withGrace()
		defer cancel()
		// If this fails, Work is stopping, and another worker rescues the job.
		switch {
		case w.settle(ctx, job, err, interrupted) != nil:
		case isUnique(p.id):
			w.retry(ctx, func(ctx context.Context) error { return w.passTurn(ctx, p.id, p.rev) })
			w.sweep(ctx)
		case err != nil || s.finishing.Load():
			w.retry(ctx, func(ctx context.Context) error { return w.q.passOn(ctx, p.id) })
		}
	}()
	err = guard(func() error { return w.attempt(ctx, job) })
	w.logPanic(p, err)
}

// settle stores the result of an attempt.
func (w *worker[T]) settle(ctx context.Context, job *Job[T], result error, interrupted bool) error {
	p := job.at
	if job.finishing.Load() { // a local read is cheaper than a write that has no effect
		if _, err := w.keys.Get(ctx, p.key, kv.AtLeast(p.rev)); errors.Is(err, kv.ErrNotFound) {
			return nil
		}
	}
	return w.retry(ctx, func(ctx context.Context) error {
		if result != nil {
			return w.fail(ctx, p, result, interrupted)
		}
		if isGrouped(p.id) {
			return w.finishGrouped(ctx, p)
		}
		_, err := w.finish(ctx, p, p.remove())
		return unlessDone(err)
	})
}

func (w *worker[T]) attempt(ctx context.Context, job *Job[T]) error {
	var raw kv.Item
	var missing error
	err := w.retry(w.ctx, func(ctx context.Context) (err error) {
		if raw, err = w.keys.Get(ctx, valueKeys+job.ID, kv.AtLeast(job.at.rev)); errors.Is(err, kv.ErrNotFound) {
			missing, err = fmt.Errorf("the job's value has been deleted: %w", ErrPermanent), nil
		}
		return err
	})
	if err != nil {
		return err
	}
	e, err := w.q.values().Decode(raw, missing)
	if sealed.NeedsOtherKeys(err) {
		return lacksKey{err}
	} else if err != nil {
		return err
	}
	job.Value = e.Value
	if w.q.Timeout > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeoutCause(ctx, w.q.Timeout, errTimeout)
		defer cancel()
	}
	return w.do(ctx, job)
}
