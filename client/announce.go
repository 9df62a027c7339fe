package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// This file lets a large write wait in the client until the member has memory for it. The write
// waits before it joins the writer's queue, so small writes pass it.

const (
	// announceBytes is the size above which a write is announced. That costs it a round trip.
	announceBytes = 128 << 10
	// maxAnnounced limits a writer's announced writes: those in flight, and as many to follow them.
	maxAnnounced = 2 * batchesInFlight
	// announcePause is for how long a client announces nothing after a member has refused or
	// ignored an announcement. The member may be of v0.10.0, or behind a proxy that lists the methods.
	announcePause = time.Minute
)

var (
	errUnanswered = errors.New("the member has not answered the announcement")
	errNoSpace    = errors.New("the write has waited for memory on the member, which is receiving too many large values")
)

// announces reports whether a write of n bytes has to be announced.
func (c *Client) announces(n int) bool {
	if at := c.announceFailed.Load(); at != nil && time.Since(*at) < announcePause {
		return false
	}
	return n > int(cmp.Or(c.announceAbove.Load(), announceBytes))
}

// announce returns once a write of n bytes may be sent. The member keeps the memory for it until end is
// called. announce returns an error only if ctx has ended during the wait. After any other failure,
// the write is sent anyway, and meets that failure itself if it concerns the write.
func (w *writer) announce(ctx context.Context, n int) (end func(), _ *kv.Error) {
	c := w.c
	select {
	case w.announced <- struct{}{}:
	case <-ctx.Done():
		return nil, &kv.Error{Outcome: kv.OutcomeNotDone, Err: c.notReached(ctx, c.unreachable())}
	}
	a := &announcement{bytes: n}
	a.ctx, a.cancel = context.WithCancel(ctx)
	end = func() {
		a.cancel()
		a.hold.release()
		<-w.announced
	}
	err := c.round(ctx, "Announce", effectRead, a.ask)
	e, failed := errors.AsType[*kv.Error](err)
	deadline, _ := ctx.Deadline()
	switch {
	case !failed:
		go a.follow()
	case ctx.Err() != nil || !time.Now().Before(deadline): // the member's answer can beat ctx's timer
		end()
		e.Op = "" // each caller sets the name of its own operation
		if a.waiting {
			e.Err = fmt.Errorf("%w: %w", cmp.Or(ended(ctx), context.DeadlineExceeded), errNoSpace)
		}
		return nil, e
	case a.ignored || isRefusal(e):
		c.announceFailed.Store(new(time.Now()))
	}
	return end, nil
}

// announcement is a call of Announce.
type announcement struct {
	bytes  int
	ctx    context.Context // outlives the attempts
	cancel context.CancelFunc

	// These describe the latest attempt.
	waiting bool // whether the member has said that it has no room yet
	ignored bool // whether it has said nothing
	stream  grpc.ServerStreamingClient[replkvv1.AnnounceResponse]
	hold    *hold // set once the member has granted the write
}

// ask is an attempt. A member answers at once, if only to say that the write must wait. So ask gives
// up if there is no message within a third of the time, and leaves the rest to the write.
func (a *announcement) ask(attempt context.Context, s services, _ ...grpc.CallOption) (err error) {
	a.waiting = false
	ctx, cancel := context.WithCancelCause(a.ctx)
	defer context.AfterFunc(attempt, func() { cancel(nil) })()
	deadline, _ := ctx.Deadline()
	unanswered := time.AfterFunc(time.Until(deadline)/3, func() { cancel(errUnanswered) })
	defer unanswered.Stop()
	a.stream, err = s.Announce(ctx, &replkvv1.AnnounceRequest{Bytes: uint64(a.bytes)})
	for err == nil {
		var res *replkvv1.AnnounceResponse
		if res, err = a.stream.Recv(); err != nil {
			break
		}
		unanswered.Stop()
		if res.GetState() != replkvv1.AnnounceResponse_STATE_WAITING {
			a.hold = s.hold.keep()
			return nil
		}
		a.waiting = true
	}
	a.ignored = context.Cause(ctx) == errUnanswered
	return err
}

// follow notes on the link when the member reports that bytes have arrived.
func (a *announcement) follow() {
	for {
		if _, err := a.stream.Recv(); err != nil {
			return
		}
		a.hold.uploaded.Store(new(time.Now()))
	}
}
