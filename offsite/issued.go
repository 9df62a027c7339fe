package offsite

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// keysLast is for how long after a request calls use its keys. They may be revoked long before they
	// expire. If the issuer takes most of that time, they last for keysLastAtLeast after its answer.
	keysLast, keysLastAtLeast = 7 * time.Second, 3 * time.Second
	// issuerTimeout is what the tools of AWS allow a credential_process.
	issuerTimeout = time.Minute
)

var (
	errIssuerHangs   = fmt.Errorf("it has not ended within %v", issuerTimeout)
	errIssuerStopped = errors.New("it was stopped")
)

// An issuer is a slow source of keys.
type issuer struct {
	source string // what defines it; issuers with the same source are equal
	issue  func(context.Context) (credentials.Value, error)
}

// issuedKeys lets calls share the answers of an issuer. A request outlives its call, or an issuer
// that is slower than the calls' timeouts would never get to answer.
type issuedKeys struct {
	mu     sync.Mutex    // protects the fields below
	latest *issueRequest // nil before the first
	good   *issueRequest // the latest that has succeeded, or nil
}

type issueRequest struct {
	source string
	cancel context.CancelCauseFunc
	done   chan struct{}

	// These are set while issuedKeys.mu is held, before done is closed.
	ended   bool
	keys    credentials.Value
	err     error
	renewAt time.Time
	expiry  time.Time // zero if it is unknown
}

func (r *issueRequest) expired() bool { return !r.expiry.IsZero() && !time.Now().Before(r.expiry) }

// recent returns keys that have been issued within keysLast.
func (k *issuedKeys) recent(ctx context.Context, from *issuer) (credentials.Value, error) {
	for {
		request, _ := k.request(from)
		select {
		case <-request.done:
			if request.err != errIssuerStopped {
				return request.keys, request.err
			}
		case <-ctx.Done():
			return credentials.Value{}, fmt.Errorf("wait for the credential_process or the sign-on: %w", ctx.Err())
		}
	}
}

// usable is like recent, but does not wait for new keys while the old ones have not expired. It is
// for the requests of a call that has begun.
func (k *issuedKeys) usable(ctx context.Context, from *issuer) (credentials.Value, error) {
	if _, good := k.request(from); good != nil && good.source == from.source && !good.expired() {
		return good.keys, nil
	}
	return k.recent(ctx, from)
}

// request starts a request, unless the latest one is running or has recent keys.
func (k *issuedKeys) request(from *issuer) (latest, good *issueRequest) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if r := k.latest; r != nil {
		if r.source == from.source && (!r.ended || time.Now().Before(r.renewAt) && !r.expired()) {
			return r, k.good
		}
		r.cancel(errIssuerStopped)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	k.latest = &issueRequest{source: from.source, cancel: cancel, done: make(chan struct{})}
	go k.fetch(ctx, k.latest, from)
	return k.latest, k.good
}

func (k *issuedKeys) fetch(ctx context.Context, r *issueRequest, from *issuer) {
	defer close(r.done)
	limited, cancel := context.WithTimeoutCause(ctx, issuerTimeout, errIssuerHangs)
	defer cancel()
	began := time.Now()
	keys, err := from.issue(limited)
	k.mu.Lock()
	defer k.mu.Unlock()
	r.ended = true
	r.err = err
	if ctx.Err() != nil {
		r.err = errIssuerStopped
	}
	if r.err != nil {
		return
	}
	now := time.Now()
	r.keys = keys
	last := max(keysLast-now.Sub(began), keysLastAtLeast)
	if life := keys.Expiration.Sub(now); life > 0 { // otherwise the server must judge them; see assumedLife
		r.expiry = keys.Expiration
		last = min(last, life/2)
	}
	r.renewAt = now.Add(last)
	k.good = r
}

// stop ends the request that is running, if there is one. Calls that wait for it start another.
func (k *issuedKeys) stop() {
	k.mu.Lock()
	r := k.latest
	k.mu.Unlock()
	if r != nil {
		r.cancel(errIssuerStopped)
		<-r.done
	}
}
