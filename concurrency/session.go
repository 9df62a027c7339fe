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

// Store contains the methods that a session needs. *replkv.DB and *client.Client implement it.
type Store interface {
	kv.KV
	kv.Lessor
}

// DefaultTTL is the default TTL of a session. It is long enough for locks to survive a change of
// leader. It is also how long others have to wait when a lock holder dies.
const DefaultTTL = 15 * time.Second

// Session is a lease that is kept alive. Locks and elections belong to a session. A Session is safe
// for concurrent use.
type Session struct {
	store Store
	lease kv.LeaseID
	ttl   time.Duration
	// margin is how long before its lease can expire the session ends, if it cannot renew the lease.
	margin time.Duration
	// resumed is true if another process may have attached keys to the lease, or may still be doing
	// so.
	resumed bool

	// ctx ends with the session. Its cause says why the session ended.
	ctx    context.Context
	cancel context.CancelCauseFunc

	// renewing ends when the lease is no longer kept alive: when the session has ended and no function
	// uses it, or when the session or the store is closed. Invariant: it does not end before ctx.
	renewing     context.Context
	stopRenewing context.CancelFunc

	background sync.WaitGroup // goroutines that keep the lease alive or leave queues

	mu    sync.Mutex // protects the fields below, and prevents new background goroutines during Close
	users int        // see use
	// places contains the session's place in each queue. Invariant: the session has at most one place
	// per name, so that it never waits for itself.
	places map[string]*place
	// latest is the place that has entered its queue last, or nil. revision is the store's at the time
	// of the first place, until verify has seen a newer one.
	latest   *place
	revision kv.Revision
}

var (
	errClosed     = errors.New("it was closed")
	errNotRenewed = errors.New("its lease could not be renewed in time")
)

// NewSession grants a lease with the given TTL and keeps it alive. If ttl is 0, it uses DefaultTTL.
// See Lessor.Grant for the allowed range. The session ends when ctx is done, when it is closed, or
// when its lease is lost. If it ends because of ctx, the lease remains until its TTL has passed,
// whereas Close revokes it immediately. Run and Mutex.Do keep the lease alive until their function
// has returned.
//
// If the lease cannot be renewed, the session ends a fifth of the TTL before the lease can expire,
// which leaves that time to stop the work. The session survives outages shorter than 8/15 of the TTL,
// which is 8 s with the default.
func NewSession(ctx context.Context, store Store, ttl time.Duration) (*Session, error) {
	ttl = cmp.Or(ttl, DefaultTTL)
	return grant(ctx, ctx, store, ttl, defaultMargin(ttl))
}

func defaultMargin(ttl time.Duration) time.Duration { return ttl / 5 }

// grant returns a session that ends with life. ctx limits only the call.
func grant(ctx, life context.Context, store Store, ttl, margin time.Duration) (*Session, error) {
	granted := time.Now() // taken before the call, so that the lease cannot expire before granted+ttl
	id, err := store.Grant(ctx, ttl)
	if err != nil {
		return nil, err
	}
	return start(life, &Session{store: store, lease: id, ttl: ttl, margin: margin}, granted), nil
}

// ResumeSession returns a session that uses an existing lease, for example the lease that this
// process used before it was restarted. The session keeps the lease's locks and elections: Lock
// returns immediately, with the same token. Only one process at a time may use a lease.
// ResumeSession returns ErrLeaseNotFound if the lease has ended.
func ResumeSession(ctx context.Context, store Store, lease kv.LeaseID) (*Session, error) {
	renewed := time.Now()
	ttl, err := store.KeepAliveOnce(ctx, lease)
	if err != nil {
		return nil, err
	}
	return start(ctx, &Session{store: store, lease: lease, ttl: ttl, margin: defaultMargin(ttl), resumed: true}, renewed), nil
}

func start(ctx context.Context, s *Session, renewed time.Time) *Session {
	s.places = map[string]*place{}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	s.renewing, s.stopRenewing = context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(s.ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.stopIfUnusedLocked()
	})
	s.background.Go(func() { s.keepAlive(renewed) })
	if closer, ok := s.store.(interface{ Done() <-chan struct{} }); ok {
		s.background.Go(func() {
			select {
			case <-closer.Done(): // from now on, nothing can be renewed or released
				s.abandon(kv.ErrClosed)
			case <-s.renewing.Done():
			}
		})
	}
	return s
}

// use keeps the lease alive until done is called, even if the session ends before that. No other
// session can then take over while a function is still stopping its work.
func (s *Session) use() (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.users--
		s.stopIfUnusedLocked()
	}
}

// stopIfUnusedLocked stops renewing the lease if the session has ended and no function uses it.
func (s *Session) stopIfUnusedLocked() {
	if s.users == 0 && s.ctx.Err() != nil {
		s.stopRenewing()
	}
}

// Lease returns the session's lease. Keys set with WithLease(s.Lease()) are deleted when the
// session ends.
func (s *Session) Lease() kv.LeaseID { return s.lease }

// Context returns a context that ends with the session. Use it for work that requires the session's
// locks. Calls that fail because the session has ended return an error that matches
// ErrSessionEnded.
func (s *Session) Context() context.Context { return s.ctx }

// Done returns a channel that is closed when the session has ended or may have ended. This happens
// when its lease is gone or could not be renewed in time, when its ctx is done, or when the
// store or the session is closed. The session may then have lost all its locks.
//
// The session also ends at its next renewal, within a third of the TTL, if another program has deleted
// the key of a lock that it holds. So does a session that has used a lock or an election, after the
// store has been restored.
func (s *Session) Done() <-chan struct{} { return s.ctx.Done() }

// Err returns nil while the session is running. After that, it returns an error that wraps
// ErrSessionEnded and gives the reason.
func (s *Session) Err() error {
	if s.ctx.Err() == nil {
		return nil
	}
	cause := context.Cause(s.ctx)
	if errors.Is(cause, ErrSessionEnded) {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrSessionEnded, cause) // the ctx passed to NewSession is done
}

func (s *Session) end(cause error) { s.cancel(fmt.Errorf("%w: %w", ErrSessionEnded, cause)) }

// abandon ends the session, and stops renewing the lease even if a function still uses it.
func (s *Session) abandon(cause error) {
	s.end(cause)
	s.stopRenewing()
}

// Close ends the session and revokes its lease. The store deletes all keys attached to the lease,
// so that other sessions can acquire its locks. If revoking fails, the lease expires after its TTL,
// and you can call Close again.
func (s *Session) Close(ctx context.Context) error {
	s.stop()
	err := s.store.Revoke(ctx, s.lease)
	if errors.Is(err, kv.ErrLeaseNotFound) {
		return nil
	}
	return err
}

// stop ends the session, and waits for its goroutines.
func (s *Session) stop() {
	s.mu.Lock()
	s.abandon(errClosed) // no background goroutine starts after this
	s.mu.Unlock()
	s.background.Wait() // its goroutines stop when s.renewing is done
}

// keepAlive renews the lease until s.renewing is done. If renewals fail, it ends the session s.margin
// before the lease can expire. An attempt that is late goes on beside the next one, because either may succeed.
func (s *Session) keepAlive(renewed time.Time) {
	overdue := time.AfterFunc(time.Until(renewed.Add(s.ttl-s.margin)), func() { s.end(errNotRenewed) })
	defer overdue.Stop()
	interval := (s.ttl - s.margin) / 3
	next := time.NewTimer(time.Until(renewed.Add(interval)))
	defer next.Stop()
	results := make(chan renewal)
	for {
		select {
		case <-s.renewing.Done():
			return
		case <-next.C:
			s.background.Go(func() { s.renew(2*interval, results) })
			next.Reset(interval)
		case r := <-results:
			switch {
			case errors.Is(r.err, kv.ErrLeaseNotFound):
				s.abandon(r.err)
			case r.asked.Before(renewed): // a later attempt has succeeded
			case r.err == nil:
				renewed = r.asked
				overdue.Reset(time.Until(renewed.Add(r.ttl - s.margin)))
				if due := time.Until(renewed.Add((r.ttl - s.margin) / 3)); due > 0 || r.ttl != s.ttl { // otherwise that attempt has begun
					next.Reset(due)
				}
			default: // the lease may still exist, so try again
				next.Reset(retryPause)
			}
		}
	}
}

// renewal is the result of an attempt to renew the lease.
type renewal struct {
	asked time.Time // taken before the call, because the response may take any amount of time
	ttl   time.Duration
	err   error
}

// renew makes one attempt. If that succeeds, it verifies the session's locks.
func (s *Session) renew(timeout time.Duration, results chan<- renewal) {
	ctx, cancel := context.WithTimeout(s.renewing, timeout)
	defer cancel()
	r := renewal{asked: time.Now()}
	r.ttl, r.err = s.store.KeepAliveOnce(ctx, s.lease)
	select {
	case results <- r:
	case <-s.renewing.Done():
	}
	if r.err == nil {
		s.verify(ctx)
	}
}

// within returns a context that also ends with the session.
func (s *Session) within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.ctx, func() { cancel(s.Err()) })
	return ctx, func() { stop(); cancel(nil) }
}

// reason returns why a call failed. If the session or ctx has ended, that explains more than the
// store's error.
func (s *Session) reason(ctx context.Context, err error) error {
	if errors.Is(err, errDeleted) {
		// Either only the key was deleted, or the lease has ended. Ask the store now, because the
		// next keep-alive may not be due for some time.
		if _, gone := s.store.TimeToLive(ctx, s.lease); errors.Is(gone, kv.ErrLeaseNotFound) {
			err = gone
		}
	}
	switch {
	case errors.Is(err, kv.ErrLeaseNotFound):
		s.end(err)
		return s.Err()
	case s.ctx.Err() != nil:
		return s.Err()
	case ctx.Err() != nil:
		return kv.Ended(ctx)
	}
	return err
}

// acquire creates a place in the queue for name and calls take, which waits until that place is
// first. If take fails, acquire gives up the place in the background.
func (s *Session) acquire(ctx context.Context, name string, take func(context.Context, *place) error) (*place, error) {
	p, err := s.reserve(ctx, name)
	if err != nil {
		return nil, s.reason(ctx, err)
	}
	within, cancel := s.within(ctx)
	defer cancel()
	if err = take(within, p); err == nil && p.doubt {
		// Write the gate now, because the store refuses that write once its quota is exceeded. If this
		// fails, leave tries again.
		short, cancel := context.WithTimeout(within, time.Second)
		if p.shut(short); p.owner.Load() == 0 {
			err = errDeleted
		}
		cancel()
	}
	if err == nil {
		err = s.Err()
	}
	if err != nil {
		err = s.reason(ctx, err)
		p.leave()
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.held = true
	return p, nil
}

// reserve returns a new place, whose key has not been written yet. If the session already has a
// place in the same queue, reserve returns ErrHeld, unless the session is giving up that place:
// reserve then waits until it is gone.
func (s *Session) reserve(ctx context.Context, name string) (*place, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	for {
		p, mine, err := s.register(name)
		if mine || err != nil {
			return p, err
		}
		select {
		case <-p.left:
		case <-ctx.Done():
			return nil, kv.Ended(ctx)
		}
	}
}

// register returns a new place, or the earlier one if it is still being given up.
func (s *Session) register(name string) (p *place, mine bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.Err(); err != nil {
		return nil, false, err
	}
	switch p = s.places[name]; {
	case p == nil:
		p = newPlace(s, name)
		s.places[name] = p
		return p, true, nil
	case p.leaving:
		return p, false, nil
	}
	return nil, false, ErrHeld
}
