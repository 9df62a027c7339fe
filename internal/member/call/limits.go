package call

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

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
