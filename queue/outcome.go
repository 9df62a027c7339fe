package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file records how an attempt has ended.

// RetryAfter returns an error that wraps err. If a job returns it, the pause before the next attempt is d instead of
// Queue.Backoff. The attempt still counts.
func RetryAfter(d time.Duration, err error) error { return &retryAfter{d, cmp.Or(err, errAgain)} }

var errAgain = errors.New("the job wants to run again")

type retryAfter struct {
	pause time.Duration
	error
}

func (e *retryAfter) Unwrap() error { return e.error }

// guard returns the error of the program's function, also if that panics.
func guard(fn func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	return fn()
}

// setback is where a job goes after an error.
type setback struct {
	history
	pause   time.Duration
	dead    bool
	counted bool // as an attempt
}

// A job keeps maxErrorBytes of an error's text. If the store refuses that, shortErrorBytes fit into what the quota lets pass.
const maxErrorBytes, shortErrorBytes = 2048, 32

// setback judges the error of an attempt. It calls the program's code, so it needs a guard.
func (q Queue[T]) setback(p position, err error, interrupted bool) setback {
	permanent, uncounted := errors.Is(err, ErrPermanent), history{Attempts: p.Attempts - 1, Error: p.Error}
	switch {
	case permanent:
	case interrupted:
		return setback{history: uncounted}
	case errors.Is(err, kv.ErrQuota): // not the job's fault either
		return setback{history: uncounted, pause: defaultBackoff(3)}
	}
	s := q.counted(p, err.Error())
	switch after, chosen := errors.AsType[*retryAfter](err); {
	case permanent || s.dead:
		s.dead = true
	case chosen:
		s.pause = after.pause
	case q.Backoff != nil:
		s.pause = q.Backoff(p.Attempts)
	}
	return s
}

// counted returns the default setback for an attempt that counts.
func (q Queue[T]) counted(p position, reason string) setback {
	return setback{history: history{Attempts: p.Attempts, Error: reason[:min(len(reason), maxErrorBytes)]}, pause: defaultBackoff(p.Attempts),
		dead: p.Attempts >= cmp.Or(q.MaxAttempts, 10), counted: true}
}

func (s setback) txn(p position) kv.Txn {
	if s.dead {
		return p.leave(s.setOp(deadKeys + p.id))
	}
	return p.leave(s.setOp(waitingKey(p.id, s.pause)))
}

// fail makes one try at recording that an attempt has ended with an error. That has no effect if the job has moved.
func (w *worker[T]) fail(ctx context.Context, p position, cause error, interrupted bool) error {
	var s setback
	if broken := guard(func() error { s = w.q.setback(p, cause, interrupted); return nil }); broken != nil {
		cause = fmt.Errorf("handle an error of type %T: %w", cause, broken)
		s = w.q.counted(p, cause.Error())
	}
	res, err := w.keys.Txn(ctx, s.txn(p))
	if errors.Is(err, kv.ErrTooLarge) || errors.Is(err, kv.ErrQuota) {
		s.history = s.shortened()
		res, err = w.keys.Txn(ctx, s.txn(p))
	}
	if kv.OutcomeOf(err) != kv.OutcomeDone {
		return err
	}
	if res.Succeeded && s.counted && w.q.OnFailure != nil {
		guard(func() error { w.q.OnFailure(Failure{p.id, p.Attempts, cause, s.dead}); return nil })
	}
	return nil
}

func (h history) shortened() history {
	return history{h.Attempts, h.Error[:min(len(h.Error), shortErrorBytes)], h.Claimed}
}
