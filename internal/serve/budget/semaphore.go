// Package budget is the semaphore that limits the memory of large values on their way from and to
// remote clients, over HTTP and over gRPC. A Semaphore hands out space, which is a number of bytes,
// and a Hold is one transfer's share of it. Packages netlimit, service and web call it. Uploads and
// answers have separate semaphores.
//
// An upload waits for space before its bytes are read. The size of an answer is known only after the
// read, so an answer that finds no space is dropped, and read again once there is some.
//
// Transfers wait in the order of their arrival, in one of two lanes. Medium values have their own
// lane, so that they wait for no large ones. A crowd of slow clients can fill both lanes for
// seconds, so a third lane is kept for the clients whose last transfer was fast. A client without
// such a record may try that lane, if no other has just done so. Otherwise a crowd of new clients
// would fill it too.
//
// A transfer that turns out to be slow can step aside, into a fourth lane. It makes little garbage, so
// more such transfers fit into memory than fast ones.
//
// One client's transfers take at most half as much as the lanes for large and slow values, including
// those that wait for a lane. Its further ones wait for these. So a slow client with many transfers
// cannot hold up the others.
//
// A transfer that would probably miss its deadline goes last. Otherwise a queue that is longer than
// the deadlines would give all space to transfers that then fail.
package budget

import (
	"cmp"
	"container/list"
	"fmt"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

const (
	// Small is the most bytes that need no space. A connection takes more than that in any case.
	Small = 16 << 10
	// Medium is the most bytes that use the lane for medium values.
	Medium = 256 << 10
	// fastTransfer is the longest time for which a fast client holds space.
	fastTransfer = 250 * time.Millisecond
	// trialEvery is the least time between two clients that try the express lane.
	trialEvery = 50 * time.Millisecond
)

// ErrFull ends a wait that exceeds a limit in Config.
var ErrFull = fmt.Errorf("%w: too many large values are being transferred", kv.ErrOverloaded)

// Config describes a Semaphore.
type Config struct {
	// Bytes is the size of the lane for large values. A larger transfer counts as that size. The lane
	// for medium values has half as much, and the express lane about a quarter.
	Bytes int
	// SlowBytes is the size of the lane for transfers that have stepped aside. It may be 0.
	SlowBytes int
	// MaxWaiting limits the transfers that wait for each lane, and MaxWait the time for which a Hold
	// waits in all. 0 means no limit.
	MaxWaiting int
	MaxWait    time.Duration
}

// Semaphore is the memory for uploads, or for answers.
type Semaphore struct {
	cfg Config

	mu      sync.Mutex // protects the fields below, and those of each Hold and Client
	medium  lane
	large   lane
	express lane
	slow    lane
	tried   time.Time     // when a client without a record last got the express lane
	recent  time.Duration // about how long the longest recent transfers have taken
}

type lane struct {
	size    int
	free    int
	waiting list.List // of *waiter, the oldest first
	late    list.List // of those that would probably miss their deadlines
}

// A waiter first waits for its client's share, and then for its home lane. That of a fast client
// waits for the express lane too.
type waiter struct {
	hold  *Hold
	bytes int
	home  *lane
	done  chan error // gets nil once the hold has the bytes

	// These are nil unless the waiter is in that list.
	inClient  *list.Element
	inHome    *list.Element
	inExpress *list.Element
	late      bool // whether inHome is in home.late
}

// Client is what a Semaphore remembers of a connection. The zero value is ready for use.
type Client struct {
	pace    pace      // of its last transfer
	bytes   int       // that it holds, or that wait for a lane
	waiting list.List // of *waiter, for which its share is too small
}

type pace uint8

const (
	unknown pace = iota
	fast
	slow
)

// New returns an empty Semaphore.
func New(cfg Config) *Semaphore {
	express := min(max(cfg.Bytes/4, 3<<20), cfg.Bytes/2, 16<<20)
	return &Semaphore{
		cfg:     cfg,
		medium:  lane{size: cfg.Bytes / 2, free: cfg.Bytes / 2},
		large:   lane{size: cfg.Bytes, free: cfg.Bytes},
		express: lane{size: express, free: express},
		slow:    lane{size: cfg.SlowBytes, free: cfg.SlowBytes},
	}
}

// Bytes returns Config.Bytes.
func (r *Semaphore) Bytes() int { return r.cfg.Bytes }

// home returns the lane for a transfer of n bytes.
func (r *Semaphore) home(n int) *lane {
	if n <= Medium {
		return &r.medium
	}
	return &r.large
}

// vacantLocked returns a lane in which c gets n bytes without overtaking anybody, or nil.
func (r *Semaphore) vacantLocked(c *Client, n int) *lane {
	if c.waiting.Len() > 0 || !r.withinShareLocked(c, n) {
		return nil
	}
	if home := r.home(n); home.admits(n) {
		return home
	}
	switch {
	case c.pace == fast && r.express.admits(n):
	case c.pace == unknown && r.express.admits(n+r.express.size/4) && time.Since(r.tried) >= trialEvery:
		r.tried = time.Now()
	default:
		return nil
	}
	return &r.express
}

func (r *Semaphore) withinShareLocked(c *Client, n int) bool {
	return c.bytes == 0 || c.bytes+n <= (r.cfg.Bytes+r.cfg.SlowBytes)/2
}

func (l *lane) admits(n int) bool { return n <= l.free && l.waiters() == 0 }

func (l *lane) waiters() int { return l.waiting.Len() + l.late.Len() }

// demandLocked returns who waits for the space of h.
func (r *Semaphore) demandLocked(h *Hold) Demand {
	waiters := h.lane.waiters()
	if h.lane == &r.express || h.lane == &r.slow {
		waiters = r.medium.waiters() + r.large.waiters()
	}
	c := h.client
	return Demand{
		Any: waiters+c.waiting.Len() > 0,
		Own: c.waiting.Len() > 0 || c.bytes > r.cfg.Bytes/2,
	}
}

// enqueueLocked makes h wait for n bytes.
func (r *Semaphore) enqueueLocked(h *Hold, n int) *waiter {
	w := &waiter{
		hold:  h,
		bytes: n,
		home:  r.home(n),
		done:  make(chan error, 1),
	}
	w.inClient = h.client.waiting.PushBack(w)
	r.admitLocked(h.client)
	if r.cfg.MaxWaiting > 0 && w.home.waiters() > r.cfg.MaxWaiting {
		r.refuseLocked(cmp.Or(w.home.late.Front(), w.home.waiting.Front()).Value.(*waiter), ErrFull)
	}
	return w
}

// admitLocked passes free space on to the oldest waiters, after something has changed for c.
func (r *Semaphore) admitLocked(c *Client) {
	for c.waiting.Len() > 0 {
		w := c.waiting.Front().Value.(*waiter)
		if !r.withinShareLocked(c, w.bytes) {
			break
		}
		r.dequeueLocked(w)
		c.bytes += w.bytes
		w.inHome = w.home.waiting.PushBack(w)
		if c.pace == fast && w.bytes <= r.express.size {
			w.inExpress = r.express.waiting.PushBack(w)
		}
	}
	for admitted := true; admitted; {
		admitted = false
		for _, l := range [...]*lane{&r.medium, &r.large, &r.express} {
			admitted = r.grantLocked(l, r.nextLocked(l)) || admitted
		}
	}
}

// nextLocked returns the waiter whose turn it is in l, or nil.
func (r *Semaphore) nextLocked(l *lane) *list.Element {
	for l != &r.express && l.waiting.Len() > 0 {
		w := l.waiting.Front().Value.(*waiter)
		if due := w.hold.due; due.IsZero() || time.Until(due) >= r.recent*5/4 {
			break
		}
		l.waiting.Remove(w.inHome)
		w.inHome = l.late.PushBack(w)
		w.late = true
	}
	return cmp.Or(l.waiting.Front(), l.late.Back())
}

// admitNewestLocked passes the space of a stalled client on to the newest waiters. The older ones
// have probably arrived with that client, and would stall in turn.
func (r *Semaphore) admitNewestLocked(l *lane) {
	for {
		newest := l.waiting.Back()
		if newest == nil || newest.Value.(*waiter).hold.client.pace == slow || !r.grantLocked(l, newest) {
			return
		}
	}
}

// grantLocked gives space in l to the waiter in e, which may be nil. It returns false if there is
// too little.
func (r *Semaphore) grantLocked(l *lane, e *list.Element) bool {
	if e == nil {
		return false
	}
	w := e.Value.(*waiter)
	if w.bytes > l.free {
		return false
	}
	r.dequeueLocked(w)
	w.hold.setLocked(l, w.bytes)
	w.done <- nil
	return true
}

// refuseLocked ends a wait with an error, unless the wait has ended.
func (r *Semaphore) refuseLocked(w *waiter, err error) {
	if w.inClient == nil && w.inHome == nil {
		return
	}
	r.dequeueLocked(w)
	w.done <- err
	r.admitLocked(w.hold.client) // smaller transfers may have waited behind this one
}

// dequeueLocked removes w from all lists.
func (r *Semaphore) dequeueLocked(w *waiter) {
	c := w.hold.client
	if w.inClient != nil {
		c.waiting.Remove(w.inClient)
	}
	if w.inHome != nil {
		queue := &w.home.waiting
		if w.late {
			queue = &w.home.late
		}
		queue.Remove(w.inHome)
		c.bytes -= w.bytes
	}
	if w.inExpress != nil {
		r.express.waiting.Remove(w.inExpress)
	}
	w.inClient, w.inHome, w.inExpress = nil, nil, nil
}
