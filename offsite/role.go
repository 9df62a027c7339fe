package offsite

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// renewalPatience is how long a call waits for the agent although it has valid credentials. It
	// exceeds the second after which minio falls back to IMDSv1, and stays well below the time
	// after which the store cancels a stalled call.
	renewalPatience = 2 * time.Second
	// renewalPause is the longest time between two attempts to renew valid credentials.
	renewalPause = time.Minute
	// assumedLife applies to credentials that seem to be expired when they arrive. The local clock
	// may be ahead, or the agent may have named no expiry, so the server must judge them.
	assumedLife = 10 * time.Second
	// slowAgentAfter is how long calls may wait for the agent in vain before a request outlives its
	// call. Otherwise an agent that is slower than every call's timeout would never get to answer.
	slowAgentAfter = 5 * time.Second
	// agentTimeout limits a request to the agent if the application's Transport does not. The
	// default transport waits a minute for an answer.
	agentTimeout = 5 * time.Minute
)

// role provides the credentials of the machine, the container or the pod. The agent is the service
// that issues them.
//
// minio asks a provider while it holds a mutex, and without the caller's deadline. So role only
// hands minio the credentials that it already has, and the bucket's calls fetch them with refresh
// beforehand. A renewal in the background would delay no call, but a store cannot end it if the
// application has wrapped the bucket. So a request to the agent ends with its call, unless the
// agent has proved to be slow.
type role struct {
	agent    *http.Client
	fetching chan struct{} // has an element during a request to the agent; only its sender replaces current
	current  atomic.Pointer[roleCredentials]

	waitedNanos atomic.Int64                 // how long calls have waited in vain since the agent last gave credentials
	detached    atomic.Pointer[agentRequest] // the latest request that has outlived its call, or nil
}

// agentRequest is a fetch in its own goroutine.
type agentRequest struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // is set before done is closed
}

func (a *agentRequest) stop() {
	a.cancel()
	<-a.done
}

type roleCredentials struct {
	value   credentials.Value
	renewAt time.Time
	expiry  time.Time
}

func (c *roleCredentials) valid() bool { return time.Now().Before(c.expiry) }

func (c *roleCredentials) due() bool { return !time.Now().Before(c.renewAt) }

func newRole(transport http.RoundTripper) *role {
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	r := &role{agent: &http.Client{Transport: transport, CheckRedirect: noRedirects}, fetching: make(chan struct{}, 1)}
	r.current.Store(new(roleCredentials))
	return r
}

// IsExpired is always true, so that minio keeps no credentials of its own.
func (r *role) IsExpired() bool { return true }

func (r *role) Retrieve() (credentials.Value, error) { return r.current.Load().value, nil }

func (r *role) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return r.Retrieve()
}

// refresh returns nil once there are valid credentials. It does nothing if r is nil.
func (r *role) refresh(ctx context.Context) error {
	if r == nil {
		return nil
	}
	if c := r.current.Load(); c.valid() && c.due() {
		r.renewEarly(ctx)
	}
	if r.current.Load().valid() {
		return nil
	}
	if err := r.await(ctx); err != nil {
		return fmt.Errorf("get the credentials of the role: %w", err)
	}
	return nil
}

// renewEarly tries briefly to replace credentials that are still valid, unless another call is
// already doing so.
func (r *role) renewEarly(ctx context.Context) {
	select {
	case r.fetching <- struct{}{}:
	default:
		return
	}
	old := *r.current.Load()
	if !old.due() || ctx.Err() != nil {
		<-r.fetching
		return
	}
	old.renewAt = time.Now().Add(min(renewalPause, time.Until(old.expiry)/2)) // in case this attempt fails
	r.current.Store(&old)
	patience := min(renewalPatience, time.Until(old.expiry)/2)
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2) // the call itself needs time, too
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	r.ask(ctx, min(agentTimeout, time.Until(old.expiry)/2)) // if a failure lasts until the expiry, await reports it
}

// await waits for valid credentials for as long as ctx allows.
func (r *role) await(ctx context.Context) error {
	select {
	case r.fetching <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if r.current.Load().valid() || ctx.Err() != nil {
		<-r.fetching
		return ctx.Err()
	}
	return r.ask(ctx, agentTimeout)
}

// ask waits for a new request until ctx is done. The request lasts at most limit. ask takes over
// the caller's element of r.fetching.
func (r *role) ask(ctx context.Context, limit time.Duration) error {
	began := time.Now()
	request := r.startFetch(ctx, limit)
	select {
	case <-request.done:
		return request.err
	case <-ctx.Done():
	}
	if r.waitedNanos.Add(int64(time.Since(began))) < int64(slowAgentAfter) {
		request.stop()
	} else {
		r.detached.Store(request)
	}
	return ctx.Err()
}

// startFetch takes over the caller's element of r.fetching.
func (r *role) startFetch(ctx context.Context, limit time.Duration) *agentRequest {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	request := &agentRequest{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(request.done)
		defer cancel()
		request.err = r.fetch(ctx)
		<-r.fetching
	}()
	return request
}

// stopDetached ends the request that has outlived its call, if there is one. It does nothing if r
// is nil.
func (r *role) stopDetached() {
	if r == nil {
		return
	}
	if request := r.detached.Swap(nil); request != nil {
		request.stop()
	}
}

// fetch asks the agent once. The next renewal is due after four fifths of the credentials' life.
func (r *role) fetch(ctx context.Context) error {
	v, err := new(credentials.IAM).RetrieveWithCredContext(&credentials.CredContext{Client: r.agent, Context: ctx})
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
	r.waitedNanos.Store(0)
	r.current.Store(&roleCredentials{value: v, renewAt: now.Add(life - life/5), expiry: now.Add(life)})
	return nil
}

// renewingTransport keeps a role's credentials fresh during a call with many requests, such as a
// large upload.
type renewingTransport struct {
	http.RoundTripper
	role *role
}

func (t renewingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	expired := !t.role.current.Load().valid()
	err := t.role.refresh(req.Context())
	if err == nil && expired { // minio signs the request again, and retries
		err = errors.New("the credentials of the role expired before the request was sent")
	}
	if err != nil {
		if req.Body != nil {
			req.Body.Close()
		}
		return nil, err
	}
	return t.RoundTripper.RoundTrip(req)
}
