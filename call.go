package replkv

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file contains the argument checks, deadlines and errors shared by all calls.

// errTimeout is the cause of a context that ended because of RequestTimeout.
var errTimeout error = timeoutError{}

type timeoutError struct{}

func (timeoutError) Error() string { return "request timed out" }

func (timeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

// deadline applies RequestTimeout if ctx has no deadline.
func (db *DB) deadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, db.cfg.RequestTimeout, errTimeout)
}

// limits applies RequestTimeout to calls whose ctx has no deadline. Calls that begin within the
// same 1/64 of RequestTimeout share a context, so a call may time out up to 1/64 later than
// configured. Creating a context and a timer for each call would take up a tenth of the time that a
// caller spends in Set.
type limits struct {
	ctx     context.Context // of the store
	timeout time.Duration   // RequestTimeout
	newest  atomic.Pointer[limit]
	mu      sync.Mutex // held while newest is being replaced
}

type limit struct {
	ctx    context.Context
	cancel context.CancelFunc // never called: the context ends when it times out or the store stops
	until  time.Time          // calls that begin before then share ctx
}

// limitSlices is how many contexts are created per RequestTimeout.
const limitSlices = 64

// limit returns a context that ends when the store stops. If ctx has no deadline of its own, the
// context also ends after RequestTimeout.
func (db *DB) limit(ctx context.Context) context.Context {
	if _, ok := ctx.Deadline(); ok {
		return db.ctx
	}
	return db.limits.at(time.Now()).ctx
}

func (l *limits) at(now time.Time) *limit {
	if n := l.newest.Load(); n != nil && now.Before(n.until) {
		return n
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := l.newest.Load(); n != nil && now.Before(n.until) {
		return n
	}
	slice := l.timeout / limitSlices
	n := &limit{until: now.Add(slice)}
	n.ctx, n.cancel = context.WithTimeoutCause(l.ctx, l.timeout+slice, errTimeout)
	l.newest.Store(n)
	return n
}

// check returns an error if the store is closed or ctx is done.
func (db *DB) check(ctx context.Context) error {
	if db.ctx.Err() != nil {
		return ctxError(ctx, db.stopped())
	}
	if ctx.Err() != nil {
		return ctxError(ctx, kv.Ended(ctx))
	}
	return nil
}

// checkKey checks a key that is to be read or deleted. The limits in Config apply only to writes,
// because data written under higher limits must remain accessible.
func checkKey(key string) error { return checkKeyBytes(key, mostKeyBytes) }

func checkKeyBytes(key string, limit int) error {
	switch {
	case key == "":
		return fmt.Errorf("%w: the key is empty", ErrInvalidArgument)
	case len(key) > limit:
		return fmt.Errorf("%w: the key is %d bytes long; the limit is %d bytes", ErrTooLarge, len(key), limit)
	}
	return nil
}

// checkRange checks the length of a range's bounds. Range.Validate checks that they are in order.
func checkRange(r Range) error {
	if from, to, _ := r.Bounds(); len(from) > mostKeyBytes+1 || len(to) > mostKeyBytes+1 {
		return fmt.Errorf("%w: a range bound is %d bytes long; the limit is %d bytes", ErrTooLarge, max(len(from), len(to)), mostKeyBytes+1)
	}
	return nil
}

// ctxError makes err match ctx.Err() if ctx is done. Another member may notice the deadline a
// moment earlier, so ctxError waits for a deadline that is about to pass.
func ctxError(ctx context.Context, err error) error {
	if d, ok := ctx.Deadline(); ok && time.Until(d) < 5*time.Millisecond {
		<-ctx.Done()
	}
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		return fmt.Errorf("%w: %w", err, ctx.Err())
	}
	return err
}

// wrap returns the *Error for a failed call. It names the leader if this member knows one. A member
// without an address has no peers, so its errors do not name a leader.
func (db *DB) wrap(op string, outcome Outcome, err error) error {
	e := &Error{Op: op, Outcome: outcome, Err: err}
	if db.cfg.Addr != "" && db.ctx.Err() == nil {
		e.LeaderID, e.LeaderAddr, _ = db.node.Leader()
	}
	return e
}

// callError returns the error for a failed call. It matches ErrClosed if the store has stopped, and
// ErrNoLeader if the call timed out while there was no leader.
func (db *DB) callError(ctx context.Context, op string, outcome Outcome, err error) error {
	if inner, ok := errors.AsType[*Error](err); ok {
		err = inner.Err
	}
	switch {
	case db.ctx.Err() == nil:
		err = db.leaderless(ctxError(ctx, err))
	case errors.Is(err, ErrClosed):
		err = ctxError(ctx, db.stopped())
	default:
		err = ctxError(ctx, fmt.Errorf("%w: %w", db.stopped(), err))
	}
	return db.wrap(op, outcome, err)
}

// noLeader returns an ErrNoLeader that says what prevents an election.
func (db *DB) noLeader() error {
	if db.cfg.Addr != "" && !db.trans.Registered() {
		return fmt.Errorf("%w: the other members cannot reach this one: set Config.Listen, or call RegisterPeer", ErrNoLeader)
	}
	if why := db.certificate.Fault(); why != "" {
		return fmt.Errorf("%w; the other members refuse this one: %s", db.group.NoLeader(), why)
	}
	return db.group.NoLeader()
}

// leaderless adds an explanation to err if it can: why there is no leader, or how long the call
// waited.
func (db *DB) leaderless(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		if id, _, _ := db.node.Leader(); id == "" {
			return fmt.Errorf("%w (%w)", db.noLeader(), err)
		}
		if errors.Is(err, errTimeout) {
			return fmt.Errorf("%w after %v", errTimeout, db.cfg.RequestTimeout)
		}
	}
	if errors.Is(err, ErrNoLeader) && err.Error() == ErrNoLeader.Error() { // err gives no details
		return db.noLeader()
	}
	return err
}
