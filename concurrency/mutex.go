package concurrency

import (
	"cmp"
	"context"

	"github.com/replkv/replkv/kv"
)

// Mutex is a lock that sessions share by name. Sessions acquire it in the order in which they asked
// for it. See the package documentation for what a lock guarantees.
//
// A Mutex is not reentrant. A session that already holds the lock or is waiting for it cannot lock
// it again: it receives ErrHeld, even if it uses another Mutex with the same name. For goroutines
// within one process, use a sync.Mutex, or one session per goroutine.
//
// A waiting session needs one watch. The sessions of a process that wait through the same store share what
// they read of the queue, so the cost for each does not grow with their number.
type Mutex struct{ h holder }

// NewMutex returns the lock with the given name, which must not be empty.
func NewMutex(s *Session, name string) *Mutex { return &Mutex{holder{s: s, name: name}} }

// Lock waits until the session holds the lock, and returns its fencing token. While the store has
// no leader, it keeps trying until ctx is done or the session ends.
//
// Lock returns ErrHeld immediately if the session already holds the lock. Its other errors are
// ErrInvalidArgument if the name is empty, ErrTooLarge if the name is too long for a key,
// ErrSessionEnded, ErrNotHeld if another program deleted the key, and the cause of ctx if ctx is
// done. If Lock fails, the lock is not held. It is safe to retry, because the session cleans up
// after each failed attempt in the background.
func (m *Mutex) Lock(ctx context.Context) (Token, error) {
	return m.h.enterAndWait(ctx, "Lock", nil)
}

// TryLock is like Lock, but returns ErrLocked if another session holds the lock or is waiting for
// it. If two sessions try at the same time, both may receive ErrLocked.
func (m *Mutex) TryLock(ctx context.Context) (Token, error) {
	return m.h.hold(ctx, "TryLock", func(ctx context.Context, p *place) error {
		if err := p.alone(ctx); err != nil { // if another session holds the lock, this usually returns before anything is written
			return err
		}
		if err := p.enter(ctx, nil); err != nil {
			return err
		}
		return p.leads(ctx)
	})
}

// Do runs fn while the session holds the lock. The context passed to fn ends when the lock may have
// been lost. Do returns fn's error unchanged. If fn succeeds or does not run, Do returns the error
// from Lock or Unlock, such as ErrSessionEnded if the lock was lost while fn was running.
//
// Do keeps the lease alive until fn has returned, even if the session ends, unless you close it.
func (m *Mutex) Do(ctx context.Context, fn func(context.Context, Token) error) (err error) {
	defer m.h.s.use()()
	token, err := m.Lock(ctx)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, m.Unlock(ctx)) }() // also runs if fn panics
	within, cancel := m.h.s.within(ctx)
	defer cancel()
	return fn(within, token)
}

// Unlock releases the lock. The next session acquires it as soon as this session's key is deleted.
// Unlock returns ErrNotHeld if the lock is not held, and ErrSessionEnded if it was lost with the
// session. If ctx is done first, the session completes the release in the background, and a second
// Unlock returns ErrNotHeld.
func (m *Mutex) Unlock(ctx context.Context) error { return m.h.release(ctx, "Unlock") }

// IsOwner returns a comparison that is true only while this session holds the lock. If you add it
// to Txn.If, the operations in Txn.Then run only if the session still holds the lock. If the lock
// is not held when IsOwner is called, the comparison is always false.
func (m *Mutex) IsOwner() kv.Compare { return m.h.isOwner() }

// Done returns a channel that is closed when the lock may have been lost. It is the same as
// Session.Done.
func (m *Mutex) Done() <-chan struct{} { return m.h.s.Done() }
