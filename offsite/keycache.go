package offsite

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// renewalTimeout is how long a call waits for the issuer although it has valid credentials. It
	// exceeds the second after which minio falls back to IMDSv1, and stays well below the time
	// after which the store cancels a stalled call.
	renewalTimeout = 2 * time.Second
	// renewalPause is the longest time between two attempts to renew valid credentials.
	renewalPause = time.Minute
	// assumedLife applies to credentials that seem to be expired when they arrive. The local clock
	// may be ahead, or the issuer may have named no expiry, so the server must judge them.
	assumedLife = 10 * time.Second
	// slowIssuerAfter is how long calls may wait for the issuer in vain before a request outlives its
	// call. Otherwise an issuer that is slower than every call's timeout would never get to answer.
	slowIssuerAfter = 5 * time.Second
	// issuerTimeout limits a request to the issuer if the application's Transport does not. The
	// default transport waits a minute for an answer.
	issuerTimeout = 5 * time.Minute
)

// keyCache keeps the keys of an issuer, and renews them before they expire.
//
// A renewal in the background would delay no call, but a store cannot end it if the application has
// wrapped the bucket. So a request to the issuer ends with its call, unless the issuer has proved to
// be slow.
type keyCache struct {
	issue    issuer
	fetching chan struct{} // has an element during a request to the issuer; only its sender replaces current
	current  atomic.Pointer[cachedKeys]

	waitedNanos atomic.Int64               // how long calls have waited in vain since the issuer last gave credentials
	detached    atomic.Pointer[keyRequest] // the latest request that has outlived its call, or nil
}

// keyRequest is a fetch in its own goroutine.
type keyRequest struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // is set before done is closed
}

func (a *keyRequest) stop() {
	a.cancel()
	<-a.done
}

type cachedKeys struct {
	value   credentials.Value
	issued  time.Time
	renewAt time.Time
	expiry  time.Time
}

func (c *cachedKeys) valid() bool { return time.Now().Before(c.expiry) }

func (c *cachedKeys) due() bool { return !time.Now().Before(c.renewAt) }

// newKeyCache returns a cache that has only the expired keys stale. A request that is signed with
// them is signed again.
func newKeyCache(issue issuer, stale credentials.Value) *keyCache {
	k := &keyCache{issue: issue, fetching: make(chan struct{}, 1)}
	k.current.Store(&cachedKeys{value: stale})
	return k
}

// refresh returns nil once there are valid credentials.
func (k *keyCache) refresh(ctx context.Context) error {
	if c := k.current.Load(); c.valid() && c.due() {
		k.renewEarly(ctx)
	}
	if k.current.Load().valid() {
		return nil
	}
	return k.await(ctx)
}

// renewEarly tries briefly to replace credentials that are still valid, unless another call is
// already doing so.
func (k *keyCache) renewEarly(ctx context.Context) {
	select {
	case k.fetching <- struct{}{}:
	default:
		return
	}
	old := *k.current.Load()
	if !old.due() || ctx.Err() != nil {
		<-k.fetching
		return
	}
	old.renewAt = time.Now().Add(min(renewalPause, time.Until(old.expiry)/2)) // in case this attempt fails
	k.current.Store(&old)
	timeout := min(renewalTimeout, time.Until(old.expiry)/2)
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2) // the call itself needs time, too
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	k.ask(ctx, min(issuerTimeout, time.Until(old.expiry)/2)) // if a failure lasts until the expiry, await reports it
}

// await waits for valid credentials for as long as ctx allows.
func (k *keyCache) await(ctx context.Context) error {
	select {
	case k.fetching <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if k.current.Load().valid() || ctx.Err() != nil {
		<-k.fetching
		return ctx.Err()
	}
	return k.ask(ctx, issuerTimeout)
}

// ask waits for a new request until ctx is done. The request lasts at most limit. ask takes over
// the caller's element of k.fetching.
func (k *keyCache) ask(ctx context.Context, limit time.Duration) error {
	began := time.Now()
	request := k.startFetch(ctx, limit)
	select {
	case <-request.done:
		return request.err
	case <-ctx.Done():
	}
	if k.waitedNanos.Add(int64(time.Since(began))) < int64(slowIssuerAfter) {
		request.stop()
	} else {
		k.detached.Store(request)
	}
	return ctx.Err()
}

// startFetch takes over the caller's element of k.fetching.
func (k *keyCache) startFetch(ctx context.Context, limit time.Duration) *keyRequest {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	request := &keyRequest{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(request.done)
		defer cancel()
		request.err = k.fetch(ctx)
		<-k.fetching
	}()
	return request
}

// stopDetached ends the request that has outlived its call, if there is one.
func (k *keyCache) stopDetached() {
	if request := k.detached.Swap(nil); request != nil {
		request.stop()
	}
}

// fetch asks the issuer once. The next renewal is due after four fifths of the credentials' life.
func (k *keyCache) fetch(ctx context.Context) error {
	v, err := k.issue(ctx)
	if err != nil {
		return err
	}
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return errors.New("the answer contains no keys")
	}
	now := time.Now().Round(0) // the monotonic clock may stand still while the machine sleeps
	life := v.Expiration.Sub(now)
	if life <= 0 {
		life = assumedLife
	}
	k.waitedNanos.Store(0)
	k.current.Store(&cachedKeys{
		value:   v,
		issued:  now,
		renewAt: now.Add(life - life/5),
		expiry:  now.Add(life),
	})
	return nil
}

// doubt renews the keys early, because the server has refused them and they may have been revoked.
// Each set of keys is used for at least assumedLife, so that a lasting refusal does not flood the issuer.
func (k *keyCache) doubt() {
	old := k.current.Load()
	doubted := *old
	doubted.renewAt = old.issued.Add(assumedLife)
	if doubted.renewAt.Before(old.renewAt) {
		k.current.CompareAndSwap(old, &doubted)
	}
}
