package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/kv"
)

// This file records how an attempt has ended.

// RetryAfter returns an error that wraps err. If a job returns it, the pause before the next
// attempt is d instead of Queue.Backoff. The attempt counts as it would for err.
func RetryAfter(d time.Duration, err error) error { return &retryAfter{d, cmp.Or(err, errAgain)} }

var errAgain = errors.New("the job wants to run again")

type retryAfter struct {
	pause time.Duration
	error
}

func (e *retryAfter) Unwrap() error { return e.error }

// Postpone returns an error with which a job puts itself off: it runs again after d, but no sooner
// than after 100 ms. The attempt does not count and is no Failure, so a job can do this any number
// of times.
//
// Use it for a job that only a newer release of your program knows. The value must still decode, so
// keep the part that varies in a json.RawMessage.
func Postpone(d time.Duration) error { return postponed(max(d, retryPause)) }

type postponed time.Duration

func (d postponed) Error() string { return fmt.Sprint("the job is postponed by ", time.Duration(d)) }

// lacksKey is the error of an attempt whose worker has the wrong keys for the job's value.
type lacksKey struct{ error }

func (e lacksKey) Unwrap() error { return e.error }

// panicked is the error of a function that has panicked.
type panicked struct {
	value       any
	text, stack string
}

func (e *panicked) Error() string { return "panic: " + e.text + "\n" + e.stack }

// guard returns the error of the program's function, also if that panics.
func guard(fn func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &panicked{v, fmt.Sprint(v), string(debug.Stack())}
		}
	}()
	return fn()
}

// setback is where a job goes after an error.
type setback struct {
	history
	pause    time.Duration
	dead     bool
	reported bool // to OnFailure
}

// A job keeps maxErrorBytes of an error's text. If the store refuses that, shortErrorBytes fit into
// what the quota lets pass.
const maxErrorBytes, shortErrorBytes = 2048, 32

// setback judges the error of an attempt. It calls the program's code, so it needs a guard.
func (q Queue[T]) setback(p position, err error, interrupted bool) setback {
	permanent := errors.Is(err, ErrPermanent)
	died := errors.Is(err, errOrphan)
	if !died && !permanent && !interrupted {
		p.history = p.acquitted(q.maxAttempts())
	}
	uncounted := history{Attempts: p.Attempts - 1, Error: p.Error, Deaths: p.Deaths, Refunded: p.Refunded, WrongKeys: p.WrongKeys}
	uncounted.Alone = p.Alone && p.Attempts >= q.maxAttempts() // or the next death would earn the job yet another attempt
	delay, putOff := errors.AsType[postponed](err)
	switch {
	case permanent:
	case putOff:
		return setback{history: uncounted, pause: time.Duration(delay)}
	case interrupted:
		uncounted.Alone = p.Alone
		return setback{history: uncounted}
	case errors.Is(err, kv.ErrQuota): // not the job's fault either
		return setback{history: uncounted, pause: defaultBackoff(3)}
	case errors.As(err, new(lacksKey)): // another worker may have it
		uncounted.Error = err.Error()
		return setback{history: uncounted, pause: defaultBackoff(3), reported: true}
	case sealed.NeedsOtherKeys(err) && !errors.Is(err, sealed.ErrChanged):
		return afterWrongKey(uncounted, err)
	}
	s := q.counted(p, err.Error())
	if died {
		s.Deaths = p.Deaths + 1
		s.Alone, s.dead = afterDeath(p.history, q.maxAttempts())
	}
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

const maxWrongKeyPause = 10 * time.Minute

// afterWrongKey returns the setback for a function that has lacked a key. Each run may have had
// effects, so the pauses grow.
func afterWrongKey(h history, err error) setback {
	reason := err.Error()
	h.Error = reason[:min(len(reason), maxErrorBytes)]
	h.WrongKeys++
	pause := min(defaultBackoff(h.WrongKeys), maxWrongKeyPause)
	if after, chosen := errors.AsType[*retryAfter](err); chosen {
		pause = max(pause, after.pause)
	}
	return setback{history: h, pause: pause, reported: true}
}

// counted returns the default setback for an attempt that counts.
func (q Queue[T]) counted(p position, reason string) setback {
	h := history{Attempts: p.Attempts, Error: reason[:min(len(reason), maxErrorBytes)], Refunded: p.Refunded}
	return setback{history: h, pause: defaultBackoff(p.Attempts), dead: p.Attempts >= q.maxAttempts(), reported: true}
}

func (q Queue[T]) maxAttempts() int { return cmp.Or(q.MaxAttempts, 10) }

func (s setback) key(p position) string {
	if s.dead {
		return deadKeys + p.id
	}
	return p.nextKey(s.pause)
}

// move gives a job another key and history, unless it has moved.
func (w *worker[T]) move(ctx context.Context, p position, key string, h history) (kv.TxnResult, error) {
	res, err := w.keys.Txn(ctx, p.moveTo(key, h))
	if errors.Is(err, kv.ErrTooLarge) || errors.Is(err, kv.ErrQuota) {
		return w.keys.Txn(ctx, p.moveTo(key, h.shortened()))
	}
	return res, err
}

// fail makes one try at recording that an attempt has ended with an error. That has no effect if
// the job has moved.
func (w *worker[T]) fail(ctx context.Context, p position, cause error, interrupted bool) error {
	var s setback
	broken := guard(func() error { s = w.q.setback(p, cause, interrupted); return nil })
	if broken != nil {
		cause = fmt.Errorf("handle an error of type %T: %w", cause, broken)
		s = w.q.counted(p, cause.Error())
	}
	if s.dead {
		s.Since = time.Now().UnixMilli()
	}
	res, err := w.move(ctx, p, s.key(p), s.history)
	if kv.OutcomeOf(err) != kv.OutcomeDone {
		return err
	}
	w.logPanic(p, broken)
	if res.Succeeded && s.reported && w.q.OnFailure != nil {
		guard(func() error { w.q.OnFailure(Failure{p.id, p.Attempts, cause, s.dead}); return nil })
	} else if res.Succeeded && s.dead {
		w.logDeadLetter(p)
	}
	return nil
}

func (h history) shortened() history {
	h.Error = h.Error[:min(len(h.Error), shortErrorBytes)]
	h.Since = 0
	return h
}
