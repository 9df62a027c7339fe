package web

import (
	"io"
	"time"

	"github.com/replkv/replkv/internal/serve/budget"
)

// This file limits the memory of large values on the store's own port. HTTP/1 says how large a
// request is before it is read, and has one at a time on each connection. So a request can wait for
// space before it takes any memory, and a small container can hold any number of them off.

const (
	// A client has stalled if it moves less than progressBytes in stalledAfter. It loses its
	// connection for that only while others wait for its space.
	progressBytes = 32 << 10
	stalledAfter  = 2 * time.Second
	// maxWait is how long a request waits for space.
	maxWait = 10 * time.Second
)

// newBudget returns the budget for uploads or for answers, for a store with this budget of memory. It
// limits the waiting requests too, because each keeps its connection. That takes about 100 KiB, and
// for an upload as much again in the kernel.
func newBudget(memory int64) *budget.Semaphore {
	bytes := int(min(max(memory/16, 4<<20), 64<<20))
	return budget.New(budget.Config{
		Bytes:      bytes,
		MaxWaiting: 24 * bytes >> 20,
		MaxWait:    maxWait,
	})
}

func (l *link) forUpload() *budget.Hold {
	if l == nil {
		return nil
	}
	return l.uploads.Hold(&l.uploader)
}

func (l *link) forAnswer() *budget.Hold {
	if l == nil {
		return nil
	}
	return l.answers.Hold(&l.downloader)
}

// transfer watches the progress of a client that holds space.
type transfer struct {
	link *link
	hold *budget.Hold
	io   func([]byte) (int, error)
	due  int // how many bytes the client must move to get more time
}

func (l *link) reader(hold *budget.Hold, r io.Reader) io.Reader {
	if l == nil {
		return r
	}
	return &transfer{link: l, hold: hold, io: r.Read}
}

func (l *link) writer(hold *budget.Hold, w io.Writer) io.Writer {
	if l == nil {
		return w
	}
	return &transfer{link: l, hold: hold, io: w.Write}
}

// evict closes the connection, because HTTP/1 has no other way to free the memory of a request.
func (t *transfer) evict(budget.Demand) {
	t.hold.Forfeit()
	t.link.reset()
}

// Read moves a part of b, in the direction of t.io.
func (t *transfer) Read(b []byte) (int, error) {
	if t.due == 0 {
		t.due = progressBytes
		t.hold.Watch(stalledAfter, t.evict)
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
