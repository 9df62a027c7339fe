package replkvcertmagic

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/kv"
)

const (
	briefPatience  = 250 * time.Millisecond // for a call that can do without the quorum
	lockedPatience = 2 * time.Second        // for a read under a lock, before it looks whether the lock is lost
	probePatience  = 10 * time.Second       // for a call that fails without a quorum
	pause          = 100 * time.Millisecond // between attempts
)

// quorum remembers whether the cluster has answered the latest call, so that only the first of many reads waits for it.
type quorum struct {
	store            kv.KV
	missing, probing atomic.Bool
}

// attempt calls do once. A patience of 0 leaves the limit to ctx or the store.
func (q *quorum) attempt(ctx context.Context, patience time.Duration, do func(context.Context) error) error {
	limited := ctx
	if patience > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}
	err := do(limited)
	if ctx.Err() == nil {
		q.missing.Store(temporary(err))
	}
	return err
}

// try is a brief attempt. While the quorum is missing, it fails at once, and looks for the quorum in the background.
func (q *quorum) try(ctx context.Context, do func(context.Context) error) error {
	if !q.missing.Load() {
		return q.attempt(ctx, briefPatience, do)
	}
	if q.probing.CompareAndSwap(false, true) {
		go func() {
			defer q.probing.Store(false)
			q.attempt(context.Background(), 0, q.probe)
		}()
	}
	return kv.ErrNoLeader
}

func (q *quorum) probe(ctx context.Context) error {
	_, err := q.store.Revision(ctx)
	return err
}

// await calls do until the cluster has answered, or ctx is done.
func (q *quorum) await(ctx context.Context, do func(context.Context) error) error {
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

// temporary reports whether a later attempt may succeed.
func temporary(err error) bool {
	var refusal interface{ Permanent() bool } // of a client's secret or credential
	if errors.As(err, &refusal) && refusal.Permanent() || errors.Is(err, kv.ErrClosed) {
		return false
	}
	return errors.Is(err, kv.ErrNoLeader) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, kv.ErrOverloaded) || errors.Is(err, kv.ErrOutcomeUnknown)
}
