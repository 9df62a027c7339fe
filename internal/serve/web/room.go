package web

import (
	"container/list"
	"context"
	"io"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file limits the memory of large values on the store's own port. Unlike gRPC, HTTP/1 says how
// large a request is before it is read, and has one at a time on each connection. So a request can
// wait for room before it takes any memory, and a small container can hold any number of them off.

const (
	// small is the most bytes that need no room. A connection takes more than that in any case.
	small = 16 << 10
	// medium is the most bytes that use the room for medium values, where they wait for no slow, large transfer.
	medium = 256 << 10
	// A client has stalled if it moves less than progressBytes in stalledAfter. It loses its
	// connection for that only while others wait for its room.
	progressBytes = 32 << 10
	stalledAfter  = 2 * time.Second
	// patience is how long a request waits for room.
	patience = 10 * time.Second
)

var errNoRoom = refuse(kv.ErrOverloaded, "too many large values are being transferred")

// rooms are the memory for uploads, or for answers.
type rooms struct {
	mu            sync.Mutex // protects both rooms, and the fields of each hold
	medium, large room
	mostWaiting   int // in each room
}

type room struct {
	free    int
	waiting list.List // of *waiter, the oldest first
}

// RoomBytes returns the room for large values, for a store with this budget of memory. The largest value always fits.
func RoomBytes(budget int64) int { return int(min(max(budget/16, 4<<20), 64<<20)) }

// newRooms limits the waiting requests too, because each keeps its connection. That takes about 100
// KiB, and for an upload as much again in the kernel.
func newRooms(bytes int) *rooms {
	return &rooms{medium: room{free: bytes / 2}, large: room{free: bytes}, mostWaiting: 24 * bytes >> 20}
}

func (r *rooms) of(bytes int) *room {
	if bytes <= medium {
		return &r.medium
	}
	return &r.large
}

type waiter struct {
	hold  *hold
	bytes int
	done  chan error // gets nil once the hold has the bytes
}

// admit passes free room on. The room of a stalled client goes to the newest requests, because the
// older ones have probably arrived with that client, and would stall in turn.
func (r *room) admit(newest bool) {
	for r.waiting.Len() > 0 {
		next := r.waiting.Front()
		if newest {
			next = r.waiting.Back()
		}
		w := next.Value.(*waiter)
		switch {
		case w.bytes <= r.free:
			r.free -= w.bytes
			w.hold.room = r
			w.hold.bytes = w.bytes
			r.answer(next, nil)
		case newest:
			newest = false
		default:
			return
		}
	}
}

// answer ends a wait, unless that has ended.
func (r *room) answer(e *list.Element, err error) {
	select {
	case r.waiting.Remove(e).(*waiter).done <- err:
	default:
	}
}

// hold is a request's part of a room. A nil *hold has no limit.
type hold struct {
	rooms *rooms
	evict func() // closes the connection

	room    *room // valid while bytes is not 0
	bytes   int
	stalls  *time.Timer // nil unless the hold waits for its client
	evicted bool

	deadline time.Time // for all its waits together
}

// resize changes the hold to n bytes, if that needs no waiting.
func (h *hold) resize(n int) bool {
	if n <= small {
		n = 0
	}
	if h == nil || n == h.bytes {
		return true
	}
	h.rooms.mu.Lock()
	defer h.rooms.mu.Unlock()
	from, to := h.room, h.rooms.of(n)
	if n < h.bytes {
		to = from
	}
	if to == from && h.bytes > 0 { // it has had its turn
		if n-h.bytes > to.free {
			return false
		}
	} else if n > to.free || to.waiting.Len() > 0 {
		return false
	}
	to.free -= n
	if from != nil {
		from.free += h.bytes
		from.admit(h.evicted)
	}
	h.room = to
	h.bytes = n
	return true
}

// cover is like resize, but gives nothing back.
func (h *hold) cover(n int) bool { return h == nil || n <= h.bytes || h.resize(n) }

func (h *hold) release() {
	h.rest()
	h.resize(0)
}

// await changes the hold to n bytes. It has none while it waits.
func (h *hold) await(ctx context.Context, n int) error {
	if h.resize(n) {
		return nil
	}
	h.release()
	if h.deadline.IsZero() {
		h.deadline = time.Now().Add(patience)
	}
	r := h.rooms.of(n)
	w := &waiter{hold: h, bytes: n, done: make(chan error, 1)}
	h.rooms.mu.Lock()
	e := r.waiting.PushBack(w)
	if r.waiting.Len() > h.rooms.mostWaiting {
		r.answer(r.waiting.Front(), errNoRoom)
	}
	r.admit(false)
	h.rooms.mu.Unlock()
	err := errNoRoom
	select {
	case err := <-w.done:
		return err
	case <-time.After(time.Until(h.deadline)):
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	h.rooms.mu.Lock()
	defer h.rooms.mu.Unlock()
	r.answer(e, err)
	r.admit(false) // smaller requests may have waited behind this one
	return <-w.done
}

// fill calls read until that needs no more room. The size of an answer is known only once it has
// been read, so read must drop an answer that does not fit.
func (h *hold) fill(ctx context.Context, read func() (need int, _ error)) error {
	for {
		need, err := read()
		if need == 0 {
			return err
		}
		if err := h.await(ctx, need); err != nil {
			return err
		}
	}
}

// expect gives the client stalledAfter to make progress.
func (h *hold) expect() {
	h.rooms.mu.Lock()
	defer h.rooms.mu.Unlock()
	if h.stalls == nil {
		h.stalls = time.AfterFunc(stalledAfter, h.stalled)
	}
	h.stalls.Reset(stalledAfter)
}

// rest ends what expect has begun.
func (h *hold) rest() {
	if h == nil || h.bytes == 0 {
		return
	}
	h.rooms.mu.Lock()
	defer h.rooms.mu.Unlock()
	if h.stalls != nil {
		h.stalls.Stop()
		h.stalls = nil
	}
}

func (h *hold) stalled() {
	h.rooms.mu.Lock()
	defer h.rooms.mu.Unlock()
	switch {
	case h.stalls == nil:
	case h.room.waiting.Len() == 0:
		h.stalls.Reset(stalledAfter)
	default:
		h.evicted = true
		go h.evict()
	}
}

// transfer watches the progress of a client that holds room.
type transfer struct {
	hold *hold
	io   func([]byte) (int, error)
	due  int // how many bytes the client must move to get more time
}

func (h *hold) reader(r io.Reader) io.Reader {
	if h == nil || h.bytes == 0 {
		return r
	}
	return &transfer{hold: h, io: r.Read}
}

func (h *hold) writer(w io.Writer) io.Writer {
	if h == nil || h.bytes == 0 {
		return w
	}
	return &transfer{hold: h, io: w.Write}
}

// Read moves a part of b, in the direction of t.io.
func (t *transfer) Read(b []byte) (int, error) {
	if t.due == 0 {
		t.due = progressBytes
		t.hold.expect()
	}
	n, err := t.io(b[:min(len(b), t.due)])
	t.due -= n
	return n, err
}

func (t *transfer) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = t.Read(b[written:])
		written += n
	}
	return written, err
}
