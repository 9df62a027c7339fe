package replkvcertmagic

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

const (
	briefTimeout  = 250 * time.Millisecond // for a call that can do without an answer
	copyTimeout   = 2 * time.Second        // for a member's copy, unless a handshake may be waiting
	lockedTimeout = 5 * time.Minute        // for a read under a lock, on a member that may be far behind
	lockCheck     = 500 * time.Millisecond // how often such a read looks whether the lock is lost
	failTimeout   = 5 * time.Second        // for the election of a leader, in a call that may fail
	probeTimeout  = 10 * time.Second       // for an export, a challenge, and Caddy's intermediates
	failureAge    = time.Second            // after which a failure says nothing about the store, unless a probe is running
	pause         = 100 * time.Millisecond // between attempts
)

// source is the quorum, or a member's copy. It remembers for how long it has been silent, so that
// many calls in a row wait only once.
type source struct {
	store kv.KV
	age   kv.ReadOption

	mu            sync.Mutex // protects the fields below
	err           error      // of the latest call, or nil if that was answered
	since, failed time.Time  // the start of the first failed call, and the end of the latest
	probing       bool
}

// attempt calls do once. A timeout of 0 leaves the limit to ctx or the store.
func (q *source) attempt(ctx context.Context, timeout time.Duration, do func(context.Context) error) error {
	limited := ctx
	if timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	began := time.Now()
	err := do(limited)
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case !temporary(err):
		q.err = nil
	case q.err == nil || (!q.probing && began.Sub(q.failed) > failureAge):
		q.err = err
		q.since = began
		q.failed = time.Now()
	default:
		q.err, q.failed = err, time.Now()
	}
	return err
}

// try is an attempt that ends once the source has been silent for the given time. It then probes
// the source in the background.
func (q *source) try(ctx context.Context, timeout time.Duration, do func(context.Context) error) error {
	q.mu.Lock()
	err := q.err
	if err != nil && (q.probing || time.Since(q.failed) <= failureAge) {
		timeout -= time.Since(q.since)
	}
	q.mu.Unlock()
	if timeout > 0 {
		err = q.attempt(ctx, timeout, do)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err != nil && !q.probing {
		q.probing = true
		go func() {
			q.attempt(context.Background(), 0, q.probe)
			q.mu.Lock()
			defer q.mu.Unlock()
			q.probing = false
		}()
	}
	return err
}

func (q *source) probe(ctx context.Context) error {
	_, err := q.store.Revision(ctx, q.age)
	return err
}

// once calls do if the source answers a probe soon. Its error is never temporary.
func (q *source) once(ctx context.Context, do func(context.Context) error) error {
	err := q.try(ctx, failTimeout, q.probe)
	if err == nil {
		err = q.attempt(ctx, 0, do)
	}
	return giveUp(err)
}

// await calls do until the source has answered, or ctx is done.
func (q *source) await(ctx context.Context, do func(context.Context) error) error {
	return repeat(ctx, func(ctx context.Context) error { return q.attempt(ctx, 0, do) })
}

func repeat(ctx context.Context, do func(context.Context) error) error {
	for {
		err := do(ctx)
		if !temporary(err) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			if errors.Is(err, ctx.Err()) {
				return err
			}
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

type permanentMark interface{ Permanent() bool }

var _ permanentMark = final{}

// final is an error that ends repeat.
type final struct{ error }

func (e final) Unwrap() error { return e.error }
func (final) Permanent() bool { return true }

func giveUp(err error) error {
	if temporary(err) {
		return final{err}
	}
	return err
}

// temporary reports whether a later attempt may succeed.
func temporary(err error) bool {
	var refusal permanentMark // also of a client's secret or credential
	if (errors.As(err, &refusal) && refusal.Permanent()) || errors.Is(err, kv.ErrClosed) {
		return false
	}
	var trouble interface{ Passing() bool } // of a rate limiter, or of a client's token source
	if errors.As(err, &trouble) && trouble.Passing() {
		return true
	}
	return errors.Is(err, kv.ErrNoLeader) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, kv.ErrOverloaded) || errors.Is(err, kv.ErrOutcomeUnknown)
}

// budget limits a series of reads to a quarter of the time. certmagic loads every certificate that
// is due under one lock of its cache, so answers that are each in time can still add up to minutes.
type budget struct {
	mu     sync.Mutex
	repaid time.Time // when the time that was spent no longer counts
}

func (b *budget) exhausted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Until(b.repaid) > 4*briefTimeout
}

func (b *budget) charge(began time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	debt := max(b.repaid.Sub(began), 0) + 4*time.Since(began)
	b.repaid = began.Add(min(debt, 8*briefTimeout))
}
