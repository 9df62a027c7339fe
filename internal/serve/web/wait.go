package web

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/kv"
)

// This file holds a list back until a key has changed.

const (
	// maxCall is the minute that proxies commonly allow. Up to afterWait of it is left for the
	// list and its answer.
	maxCall   = time.Minute
	afterWait = 10 * time.Second
	// maxWithoutLeader outlasts an election, even in a busy process. A member that has no leader
	// for longer may be cut off, so its callers should ask another.
	maxWithoutLeader = 12 * time.Second
)

var (
	errUnchanged = errors.New("nothing has changed")
	errManyPolls = refuse(kv.ErrOverloaded, "too many lists are waiting on this member")
	errCutOff    = refuse(kv.ErrNoLeader, "this member may be missing changes; ask another")
	errLate      = refuse(context.DeadlineExceeded, "this member could not read the keys in time; ask another")
	errStopping  = refuse(kv.ErrClosed, "this member is stopping")
)

// listAfterChange serves a list that waits. It cancels c.ctx instead of giving it a deadline, because
// a read would wait for a leader until that deadline.
func (c *call) listAfterChange(req request) error {
	forWait, forAll := c.divideTime()
	ctx, end := context.WithCancelCause(c.ctx)
	defer end(nil)
	c.ctx = ctx
	defer time.AfterFunc(forAll, func() { end(errLate) }).Stop()
	go func() {
		if c.AwaitNoLeader(ctx, maxWithoutLeader) {
			end(errCutOff)
		}
	}()
	err := c.awaitChange(req.from.keys(), *req.wait, forWait)
	if err == nil {
		err = c.list(req)
	}
	if cause := context.Cause(ctx); err != nil && (cause == errLate || cause == errCutOff) {
		return cause
	}
	return err
}

// divideTime returns how long a list may wait, and how long it may take in all. It is answered before
// the application's server or handlers give up on it.
func (c *call) divideTime() (forWait, forAll time.Duration) {
	total := maxCall
	if deadline, ok := c.ctx.Deadline(); ok {
		total = min(total, time.Until(deadline))
	}
	if srv, ok := c.ctx.Value(http.ServerContextKey).(*http.Server); ok && srv.WriteTimeout > 0 {
		// The timeout has begun with the request. A wrapper may hide the method that extends it.
		extended := time.Now().Add(maxCall - afterWait + srv.WriteTimeout)
		if http.NewResponseController(c.w).SetWriteDeadline(extended) != nil {
			total = min(total, srv.WriteTimeout)
		}
	}
	rest := min(total/2, afterWait)
	return total - rest, total - rest/5
}

// awaitChange returns nil when it is time to list the keys.
func (c *call) awaitChange(keys kv.Range, after kv.Revision, timeout time.Duration) error {
	if c.link != nil {
		select {
		case c.link.polls <- struct{}{}:
			defer func() { <-c.link.polls }()
			defer netlimit.Excuse(c.link.own)()
		default:
			return errManyPolls
		}
	}
	ctx, end := context.WithCancelCause(c.ctx)
	defer end(nil)
	defer time.AfterFunc(timeout, func() { end(errUnchanged) }).Stop()
	stop := func() { end(errStopping) }
	defer context.AfterFunc(c.Stopping, stop)()
	if srv, ok := ctx.Value(http.ServerContextKey).(*http.Server); ok {
		defer context.AfterFunc(c.shutdownOf(srv), stop)()
	}
	for _, err := range c.Store.Watch(ctx, keys, kv.AfterRevision(after)) {
		switch cause := context.Cause(ctx); {
		case err == nil, errors.Is(err, kv.ErrCompacted), cause == errUnchanged:
			return nil
		case cause == errStopping:
			return cause
		}
		return err
	}
	return nil
}

// shutdownOf returns a context that is done once Shutdown has been called, which waits for all requests.
func (h *Handler) shutdownOf(srv *http.Server) context.Context {
	known, ok := h.Shutdowns.Load(srv)
	if !ok {
		ctx, cancel := context.WithCancel(context.Background())
		srv.RegisterOnShutdown(cancel)
		known, _ = h.Shutdowns.LoadOrStore(srv, ctx)
	}
	return known.(context.Context)
}
