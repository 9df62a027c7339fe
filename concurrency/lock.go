package concurrency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

// LockConfig contains the settings of Acquire and TryAcquire. A zero field selects its default.
type LockConfig struct {
	// TTL is how long others have to wait when the holder dies. The default is DefaultTTL. See
	// Lessor.Grant for the allowed range.
	TTL time.Duration
	// Margin is the time that a holder has to stop its work if it is cut off from the store:
	// Lock.Done is closed this long before another holder can begin. It is at most a third of TTL,
	// and the default is a fifth. The lock survives outages shorter than (TTL - Margin) * 2/3,
	// which is 8 s with the defaults.
	Margin time.Duration
}

func (c LockConfig) withDefaults() (LockConfig, error) {
	c.TTL = cmp.Or(c.TTL, DefaultTTL)
	c.Margin = cmp.Or(c.Margin, defaultMargin(c.TTL))
	switch {
	case c.TTL < kv.MinLeaseTTL:
		return c, fmt.Errorf("%w: the TTL %v is below %v", kv.ErrInvalidArgument, c.TTL, kv.MinLeaseTTL)
	case c.Margin < 0 || c.Margin > c.TTL/3:
		return c, fmt.Errorf("%w: the margin %v is not between 0 and a third of the TTL %v", kv.ErrInvalidArgument, c.Margin, c.TTL)
	}
	return c, nil
}

// Lock is a held lock with a lease of its own, which is kept alive until Release. It excludes other
// Locks and Mutexes with the same name, also within one process. It is safe for concurrent use. See
// the package documentation for what a lock guarantees.
type Lock struct {
	s     *Session
	token Token
	owner kv.Compare

	releasing sync.Once
	released  chan struct{} // closed when the release has finished
	err       error         // the result of Release; valid after released is closed
}

// Acquire waits until it holds the lock with the given name. ctx limits only the wait: the lock is
// held until it is released or lost. Callers get the lock in the order in which they asked for it,
// but one whose lease ends during the wait queues again.
//
// Acquire returns ErrInvalidArgument for an empty name or a wrong cfg, the errors of Lessor.Grant,
// such as ErrNoLeader, and the cause of ctx if ctx is done. If it fails, the lock is not held, and
// it is safe to retry. It then takes up to a second more to leave the queue.
func Acquire(ctx context.Context, store Store, name string, cfg LockConfig) (*Lock, error) {
	for {
		l, again, err := acquireOnce(ctx, store, name, cfg, (*Mutex).Lock)
		if err == nil {
			return l, nil
		}
		if !again {
			return nil, failed("Acquire", kv.OutcomeNotDone, err)
		}
		wait(ctx, retryPause)
	}
}

// TryAcquire is like Acquire, but returns ErrLocked if another caller holds the lock or is waiting
// for it, and ErrSessionEnded if its lease ends during the call.
func TryAcquire(ctx context.Context, store Store, name string, cfg LockConfig) (*Lock, error) {
	l, _, err := acquireOnce(ctx, store, name, cfg, (*Mutex).TryLock)
	if err != nil {
		return nil, failed("TryAcquire", kv.OutcomeNotDone, err)
	}
	return l, nil
}

// leaveTime is how long a failed call waits for its lease to be revoked, which then continues in
// the background. Without the wait, a process that exits would block the queue for a TTL.
const leaveTime = time.Second

// acquireOnce calls take with a new session. again reports that it failed only because that session
// was lost.
func acquireOnce(ctx context.Context, store Store, name string, cfg LockConfig, take func(*Mutex, context.Context) (Token, error)) (l *Lock, again bool, err error) {
	cfg, err = cfg.withDefaults()
	if err = cmp.Or(checkName(name), err); err != nil {
		return nil, false, err
	}
	detached := context.WithoutCancel(ctx)
	s, err := grant(ctx, detached, store, cfg.TTL, cfg.Margin)
	if err != nil {
		return nil, false, err
	}
	l = &Lock{s: s, released: make(chan struct{})}
	m := NewMutex(s, name)
	if l.token, err = take(m, ctx); err == nil {
		l.owner = m.IsOwner()
		return l, false, nil
	}
	again = s.Err() != nil && !errors.Is(err, kv.ErrClosed)
	leaving, cancel := context.WithTimeout(detached, leaveTime)
	defer cancel()
	l.Release(leaving) // if this fails, the lease expires by itself
	return nil, again, err
}

// Token returns the lock's fencing token.
func (l *Lock) Token() Token { return l.token }

// IsOwner returns a comparison that is true only while the lock is held. See Mutex.IsOwner.
func (l *Lock) IsOwner() kv.Compare { return l.owner }

// Done returns a channel that is closed when the holder must stop its work: when the lease could
// not be renewed in time, when the store is closed, and at Release. Unless the process was paused,
// the first two leave LockConfig.Margin before another holder can begin.
//
// If another program revokes the lease or deletes the lock's key, or if the store is restored, the
// channel is closed at the next renewal, within a third of the TTL.
func (l *Lock) Done() <-chan struct{} { return l.s.Done() }

// Err returns nil until Done is closed. After that, it returns an error that wraps ErrSessionEnded
// and gives the reason.
func (l *Lock) Err() error { return l.s.Err() }

// Release closes Done, and lets the next holder begin at once. So stop the work first, also after a
// loss. It returns ErrSessionEnded if the lock may have been lost before.
//
// If ctx is done first, or was done already, the release continues in the background. If the store
// cannot be reached, the lock is free when its lease expires. A further call waits for the same
// release, and has the same result.
func (l *Lock) Release(ctx context.Context) error {
	l.releasing.Do(func() {
		lost := l.s.Err()
		l.s.end(errReleased)
		go func() {
			defer close(l.released)
			l.s.stop()
			l.err = l.revoke()
			if lost != nil {
				l.err = failed("Release", kv.OutcomeNotDone, lost)
			}
		}()
	})
	select {
	case <-l.released:
		return l.err
	case <-ctx.Done():
		return failed("Release", kv.OutcomeUnknown, kv.Ended(ctx))
	}
}

var errReleased = errors.New("its lock was released")

// revoke keeps trying to revoke the lease for one TTL.
func (l *Lock) revoke() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.s.ctx), l.s.ttl)
	defer cancel()
	for first := true; ; first = false {
		err := l.s.store.Revoke(ctx, l.s.lease)
		gone := errors.Is(err, kv.ErrLeaseNotFound)
		switch {
		case err == nil, gone && !first: // an earlier attempt may have revoked it
			return nil
		case gone:
			return failed("Release", kv.OutcomeNotDone, fmt.Errorf("%w: %w", ErrSessionEnded, kv.ErrLeaseNotFound))
		case ctx.Err() != nil || !passes(err):
			return failed("Release", kv.OutcomeUnknown, err)
		}
		wait(ctx, retryPause)
	}
}
