package netlimit

import (
	"context"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/serve/budget"
)

// This file lets large answers take turns. A handler takes space for its next message before gRPC
// encodes that, and the connection gives the space back once it has written as many bytes. A client
// that stalls loses only its space. Its bytes then fall under the limits of responses.go.

const (
	// SmallAnswer is the largest answer that needs no space.
	SmallAnswer = smallResponse
	// answerStall is for how long a client that holds space may read nothing while others wait.
	answerStall = time.Second
	// ownStall replaces it for a client that has much of the budget. The client may be a loop that has
	// paused its streams until another call returns.
	ownStall = 100 * time.Millisecond
	// answerCheck is how often the progress of an answer is checked.
	answerCheck = 50 * time.Millisecond
	// streamAhead is how much of a message may be unwritten when the stream goes on with the next.
	streamAhead = 64 << 10
)

// Answers takes space for the messages of one call. Its zero value has no limit.
type Answers struct {
	call   *call
	budget *budget.Semaphore
}

// AnswersOf returns the Answers of a handler's call. They have no limit unless its connection is
// from a Listener. r may be nil.
func AnswersOf(ctx context.Context, r *budget.Semaphore) Answers {
	if r == nil {
		return Answers{}
	}
	return Answers{callOf(ctx), r}
}

// Limited reports whether any message can have to wait.
func (a Answers) Limited() bool { return a.call != nil }

// Waiting reports whether an answer on the call's connection waits for space.
func (a Answers) Waiting() bool { return a.call != nil && a.call.conn.awaiting.Load() > 0 }

// hold returns the space of the call's next message.
func (a Answers) hold() *budget.Hold {
	if a.call == nil || a.call.ended.Load() {
		return nil
	}
	hold := a.call.next.Load()
	if hold == nil {
		hold = a.budget.Hold(&a.call.conn.downloader)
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
	if a.call != nil {
		a.call.conn.awaiting.Add(1)
		defer a.call.conn.awaiting.Add(-1)
	}
	return a.hold().Await(ctx, int(bufferBytes(int64(n))))
}

// AwaitAlive is like Await, and calls alive after each period of the wait. alive may send a small message.
func (a Answers) AwaitAlive(ctx context.Context, n int, period time.Duration, alive func() error) error {
	if err := a.AwaitWritten(ctx); err != nil || a.Fits(n) {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	hold := a.budget.Hold(&a.call.conn.downloader) // not in call.next, where the small messages would take it
	granted := make(chan error, 1)
	go func() {
		err := hold.Await(ctx, int(bufferBytes(int64(n))))
		hold.Watch(answerStall, func(budget.Demand) { hold.Forfeit() }) // alive may be waiting for the client
		granted <- err
	}()
	for {
		select {
		case err := <-granted:
			a.call.next.Swap(hold).Release()
			return err
		case <-time.After(period):
		}
		if err := alive(); err != nil {
			cancel()
			<-granted
			hold.Release()
			return err
		}
	}
}

// AwaitWritten waits until the connection has nearly written the stream's last message. So a stream
// whose client pauses keeps one large message in memory, instead of two and the value for a third.
// The connection cannot tell its streams apart, so other calls may end the wait early.
func (a Answers) AwaitWritten(ctx context.Context) error {
	if a.call == nil {
		return nil
	}
	c, at := a.call.conn, a.call.writtenAt.Load()-streamAhead
	if c.outgoing.written.Load() >= at {
		return nil
	}
	m := &mark{at: at, reached: make(chan struct{})}
	c.outgoing.change(func(o *outgoing) { o.marks = append(o.marks, m) })
	c.outgoing.advance(c.owner, 0)
	defer c.outgoing.change(func(o *outgoing) { o.marks = slices.DeleteFunc(o.marks, func(x *mark) bool { return x == m }) })
	for stalled := time.After(answerStall); ; {
		select {
		case <-m.reached:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-stalled:
			if c.outgoing.written.Load() == a.call.sendingAt.Load() { // the call may be on another connection; see find
				return nil
			}
		}
	}
}

// handOver passes the space of a message of n bytes on the wire from the handler to the connection.
func (c *call) handOver(n int64) {
	conn := c.conn
	c.sendingAt.Store(conn.outgoing.written.Load())
	hold := c.next.Swap(nil)
	if hold == nil {
		conn.outgoing.addOther(n)
		return
	}
	began := conn.owner.now()
	hold.Watch(answerCheck, func(demand budget.Demand) {
		stall := answerStall
		if demand.Own {
			stall = ownStall
		}
		since := conn.owner.now() - int64(stall)
		if max(began, conn.outgoing.moved.Load()) > since {
			hold.StepAside()
			return
		}
		// All stalled answers go together. The first bytes of each new answer would pass for their progress.
		conn.outgoing.release(func(a *answer) bool { return a.began <= since }, (*budget.Hold).Forfeit)
	})
	conn.outgoing.change(func(o *outgoing) {
		if o.closed {
			hold.Release()
			return
		}
		o.answers = append(o.answers, &answer{
			call:  c,
			hold:  hold,
			began: began,
			left:  n,
		})
	})
}

// handled gives back the space of a message that the handler has not sent.
func (c *call) handled() { c.next.Swap(nil).Release() }
