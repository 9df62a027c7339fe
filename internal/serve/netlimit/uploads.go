package netlimit

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/serve/budget"
)

// This file lets large requests wait in their clients. gRPC takes a whole request into memory before
// any handler runs, so the client has to announce it in a call of its own. A client that stalls
// loses only its space. Its bytes then fall under the limits of requests.go, like those of a client
// that has not asked.

const (
	// uploadStall is for how long a client that holds space may send nothing while others wait.
	uploadStall = 2 * time.Second
	// uploadIdle is for how long it may do so otherwise.
	uploadIdle = 10 * time.Second
	// uploadStep is how many bytes count as progress, and uploadCheck how often that is checked.
	uploadStep  = 16 << 10
	uploadCheck = 250 * time.Millisecond
)

// UploadState is what a client learns about the request that it has announced.
type UploadState uint8

const (
	Waiting   UploadState = iota + 1 // there is no space yet
	Granted                          // the client may send
	Receiving                        // more bytes of an incomplete request have arrived on its connection
)

// HoldUpload waits for space for a request of n bytes, and keeps it until ctx is done or the client
// has stalled. It passes each change to report. Without a Listener, it grants the request at once.
func HoldUpload(ctx context.Context, r *budget.Semaphore, n int, report func(UploadState) error) error {
	call := callOf(ctx)
	if call == nil || r == nil {
		return report(Granted)
	}
	c := call.conn
	hold := r.Hold(&c.uploader)
	defer hold.Release()
	if !hold.Resize(n) {
		if err := report(Waiting); err != nil {
			return err
		}
		if err := hold.Await(ctx, n); err != nil {
			return err
		}
	}
	u := &upload{conn: c, seen: c.unfinished.size()}
	u.active.Store(c.owner.now())
	hold.Watch(uploadCheck, func(budget.Demand) {
		switch {
		case c.largeRequests.Load() > 0:
		case u.still() >= uploadStall:
			hold.Forfeit()
		default:
			hold.StepAside()
		}
	})
	if err := report(Granted); err != nil {
		return err
	}
	tick := time.NewTicker(uploadCheck)
	defer tick.Stop()
	for u.still() < uploadIdle {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if u.grew() {
			if err := report(Receiving); err != nil {
				return err
			}
		}
	}
	return nil
}

// upload follows the incomplete requests of a connection that holds space. Complete ones do not count,
// because they may be other calls.
type upload struct {
	conn   *conn
	seen   int64        // their size when they last grew, or the lowest since
	active atomic.Int64 // when that was
}

// grew reports whether the incomplete requests have grown by uploadStep.
func (u *upload) grew() bool {
	size := u.conn.unfinished.size()
	if size < u.seen+uploadStep {
		u.seen = min(u.seen, size)
		return false
	}
	u.seen = size
	u.active.Store(u.conn.owner.now())
	return true
}

// still returns for how long the server has waited for the client in vain. While a handler works on a
// large request, it is the client that waits.
func (u *upload) still() time.Duration {
	c := u.conn
	if c.largeRequests.Load() > 0 {
		return 0
	}
	return time.Duration(c.owner.now() - max(u.active.Load(), c.largeHandled.Load()))
}

// AnnounceAbove returns the size above which the client of a call should announce its requests, or 0
// for the usual size. If each connection sends that much without asking, they take twice the budget.
func AnnounceAbove(ctx context.Context, r *budget.Semaphore) int {
	const minimum, usual = 32 << 10, 128 << 10
	call := callOf(ctx)
	if call == nil || r == nil {
		return 0
	}
	share := 2 * r.Bytes() / int(max(1, call.conn.owner.open.Load()))
	if share >= usual {
		return 0
	}
	return max(share, minimum)
}

// handleLarge records that a handler works on a large request, until done is called.
func (c *conn) handleLarge() (done func()) {
	c.largeRequests.Add(1)
	return func() {
		c.largeHandled.Store(c.owner.now())
		c.largeRequests.Add(-1)
	}
}
