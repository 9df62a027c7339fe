package netlimit

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/serve/room"
)

// This file lets large answers take turns. A handler takes room for its next message before gRPC
// encodes that, and the connection gives the room back once it has written as many bytes. A client
// that stalls loses only its room. Its bytes then fall under the limits of responses.go.

const (
	// SmallAnswer is the largest answer that needs no room.
	SmallAnswer = smallResponse
	// answerStall is for how long a client that holds room may read nothing while others wait.
	answerStall = time.Second
	// streamAhead is how much of a message may be unwritten when the stream goes on with the next.
	streamAhead = 64 << 10
)

// Answers takes room for the messages of one call. Its zero value has no limit.
type Answers struct {
	call *call
	room *room.Room
}

// AnswersOf returns the Answers of a handler's call. They have no limit unless its connection is
// from a Listener. r may be nil.
func AnswersOf(ctx context.Context, r *room.Room) Answers {
	if r == nil {
		return Answers{}
	}
	return Answers{callOf(ctx), r}
}

// Limited reports whether any message can have to wait.
func (a Answers) Limited() bool { return a.call != nil }

// hold returns the room of the call's next message.
func (a Answers) hold() *room.Hold {
	if a.call == nil {
		return nil
	}
	hold := a.call.next.Load()
	if hold == nil {
		hold = a.room.Hold(&a.call.conn.downloader)
		a.call.next.Store(hold)
	}
	return hold
}

// Fits reports whether the call's next message may have n bytes. If so, the handler must send that
// message or return, without waiting for the client first.
func (a Answers) Fits(n int) bool {
	return n <= SmallAnswer || a.hold().Cover(int(bufferBytes(int64(n))))
}

// Await waits until a message of n bytes fits.
func (a Answers) Await(ctx context.Context, n int) error {
	if n <= SmallAnswer {
		return nil
	}
	if err := a.AwaitWritten(ctx); err != nil {
		return err
	}
	return a.hold().Await(ctx, int(bufferBytes(int64(n))))
}

// AwaitWritten waits until the connection has nearly written the stream's last message. So a stream
// whose client pauses keeps one large message in memory, instead of two and the value for a third.
// The connection cannot tell its streams apart, so other calls may end the wait early.
func (a Answers) AwaitWritten(ctx context.Context) error {
	if a.call == nil {
		return nil
	}
	c, at := a.call.conn, a.call.writtenAt.Load()-streamAhead
	if c.out.bytes.Load() >= at {
		return nil
	}
	m := &mark{at: at, reached: make(chan struct{})}
	c.outgoing.change(func(o *outgoing) { o.marks = append(o.marks, m) })
	c.outgoing.advance(0, c.out.bytes.Load())
	defer c.outgoing.change(func(o *outgoing) { o.marks = slices.DeleteFunc(o.marks, func(x *mark) bool { return x == m }) })
	for stalled := time.After(answerStall); ; {
		select {
		case <-m.reached:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-stalled:
			if c.out.bytes.Load() == a.call.sendingAt.Load() { // the call may be on another connection; see find
				return nil
			}
		}
	}
}

// handOver passes the room of a message of n bytes on the wire from the handler to the connection.
func (c *call) handOver(n int64) {
	conn := c.conn
	c.sendingAt.Store(conn.out.bytes.Load())
	hold := c.next.Swap(nil)
	if hold == nil {
		return
	}
	began := conn.owner.now()
	hold.Watch(checkEvery, func() {
		if conn.out.still(conn.owner, began) >= answerStall {
			hold.Forfeit()
			conn.outgoing.release(func(a *answer) bool { return a.hold == hold })
		}
	})
	conn.outgoing.change(func(o *outgoing) {
		if o.closed {
			hold.Release()
			return
		}
		o.answers = append(o.answers, &answer{call: c, hold: hold, left: n})
	})
}

// handled gives back the room of a message that the handler has not sent.
func (c *call) handled() { c.next.Swap(nil).Release() }

// outgoing is what waits for a connection's writes.
type outgoing struct {
	busy atomic.Bool // whether there are answers or marks

	mu      sync.Mutex // protects the fields below
	answers []*answer  // the oldest first
	marks   []*mark
	closed  bool
}

// answer is a message that holds room.
type answer struct {
	call *call
	hold *room.Hold
	left int64 // bytes that have not been written
}

// A mark is reached once the connection has written so many bytes.
type mark struct {
	at      int64
	reached chan struct{}
}

func (o *outgoing) change(fn func(*outgoing)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	fn(o)
	o.busy.Store(len(o.answers)+len(o.marks) > 0)
}

// advance records that n more bytes have been written, and total in all. It credits them to the
// oldest answers. gRPC interleaves the answers of a connection, so those can take up to twice their room.
func (o *outgoing) advance(n, total int64) {
	if !o.busy.Load() {
		return
	}
	o.change(func(o *outgoing) {
		for len(o.answers) > 0 && o.answers[0].left <= n {
			n -= o.answers[0].left
			o.answers[0].hold.Release()
			o.answers = slices.Delete(o.answers, 0, 1)
		}
		if len(o.answers) > 0 {
			o.answers[0].left -= n
		}
		o.marks = slices.DeleteFunc(o.marks, func(m *mark) bool {
			if m.at <= total {
				close(m.reached)
			}
			return m.at <= total
		})
	})
}

// release gives back the room of the answers that match.
func (o *outgoing) release(match func(*answer) bool) {
	if !o.busy.Load() {
		return
	}
	o.change(func(o *outgoing) {
		o.answers = slices.DeleteFunc(o.answers, func(a *answer) bool {
			if !match(a) {
				return false
			}
			a.hold.Release()
			return true
		})
	})
}

// close gives back the room of all answers, including later ones.
func (o *outgoing) close() {
	o.change(func(o *outgoing) { o.closed = true })
	o.release(func(*answer) bool { return true })
}
