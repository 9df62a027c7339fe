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
	// medium is the most bytes that may use the reserve of a room, so that they do not wait for slow, large transfers.
	medium = 256 << 10
	// A client has stalled if it moves less than progressBytes in stalledAfter. It loses its
	// connection for that only while others wait for its room.
	progressBytes = 32 << 10
	stalledAfter  = 2 * time.Second
	// patience is how long a request waits for room.
	patience = 10 * time.Second
)

var errNoRoom = refuse(kv.ErrOverloaded, "too many large values are being transferred")

// room is the memory for uploads, or for answers.
type room struct {
	reserve     int // how far free may fall below 0
	mostWaiting int

	mu      sync.Mutex // protects the fields below, and those of each hold
	free    int
	waiting list.List // of *waiter, the oldest first
}

// RoomBytes returns the size of each room, for a store with this budget of memory. The largest value always fits.
func RoomBytes(budget int64) int { return int(min(max(budget/16, 4<<20), 64<<20)) }

// newRoom limits the waiting requests too, because each keeps its connection. That takes about 100
// KiB, and for an upload as much again in the kernel.
func newRoom(bytes int) *room {
	return &room{free: bytes, reserve: bytes / 4, mostWaiting: 24 * bytes >> 20}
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
		if w.bytes > r.free {
			return
		}
		r.free -= w.bytes
		w.hold.bytes = w.bytes
		r.answer(next, nil)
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
	room  *room
	evict func() // closes the connection

	bytes   int
	stalls  *time.Timer // nil unless the hold waits for its client
	evicted bool
}

// resize changes the hold to n bytes, if that needs no waiting.
func (h *hold) resize(n int) bool {
	if n <= small {
		n = 0
	}
	if h == nil || n == h.bytes {
		return true
	}
	r := h.room
	r.mu.Lock()
	defer r.mu.Unlock()
	switch more := n - h.bytes; {
	case more < 0:
	case more <= r.free && r.waiting.Len() == 0:
	case more <= r.free+r.reserve && n <= medium:
	default:
		return false
	}
	r.free -= n - h.bytes
	h.bytes = n
	r.admit(h.evicted)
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
	r := h.room
	w := &waiter{hold: h, bytes: n, done: make(chan error, 1)}
	r.mu.Lock()
	e := r.waiting.PushBack(w)
	r.admit(false)
	if r.waiting.Len() > r.mostWaiting {
		r.answer(r.waiting.Front(), errNoRoom)
	}
	r.mu.Unlock()
	err := errNoRoom
	select {
	case err := <-w.done:
		return err
	case <-time.After(patience):
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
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
	h.room.mu.Lock()
	defer h.room.mu.Unlock()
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
	h.room.mu.Lock()
	defer h.room.mu.Unlock()
	if h.stalls != nil {
		h.stalls.Stop()
		h.stalls = nil
	}
}

func (h *hold) stalled() {
	h.room.mu.Lock()
	defer h.room.mu.Unlock()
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
