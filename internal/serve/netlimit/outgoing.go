package netlimit

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/internal/serve/budget"
)

// This file follows a connection's writes, to learn when its large answers have left the memory.

// answerStep is how many bytes of one write count as progress. The framing of small calls is less.
const answerStep = 4 << 10

// outgoing is what waits for a connection's writes.
type outgoing struct {
	written atomic.Int64 // bytes so far
	moved   atomic.Int64 // when the answers last made progress
	busy    atomic.Bool  // whether there are answers or marks

	mu      sync.Mutex // protects the fields below
	answers []*answer  // the oldest first
	other   int64      // unwritten bytes of the responses without space that have joined those answers
	marks   []*mark
	closed  bool
}

// answer is a message that holds space.
type answer struct {
	call  *call
	hold  *budget.Hold
	began int64
	left  int64 // bytes that have not been written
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
	if len(o.answers) == 0 {
		o.other = 0
	}
	o.busy.Store(len(o.answers)+len(o.marks) > 0)
}

// addOther records a response of n bytes that holds no space. Its bytes must not pass for the
// progress of an answer whose stream has paused.
func (o *outgoing) addOther(n int64) {
	if o.busy.Load() {
		o.change(func(o *outgoing) { o.other += n })
	}
}

// advance records that n more bytes have been written. It credits them to the other responses, and
// then to the oldest answers. gRPC interleaves the answers of a connection, so those can take up to
// twice their space.
func (o *outgoing) advance(l *Listener, n int64) {
	total := o.written.Add(n)
	if !o.busy.Load() {
		return
	}
	o.change(func(o *outgoing) {
		other := min(n, o.other)
		o.other -= other
		n -= other
		if n >= answerStep {
			o.moved.Store(l.now())
		}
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

// release gives back the space of the answers that match, by calling free.
func (o *outgoing) release(match func(*answer) bool, free func(*budget.Hold)) {
	if !o.busy.Load() {
		return
	}
	o.change(func(o *outgoing) {
		o.answers = slices.DeleteFunc(o.answers, func(a *answer) bool {
			if !match(a) {
				return false
			}
			free(a.hold)
			return true
		})
	})
}

// close gives back the space of all answers, including later ones.
func (o *outgoing) close() {
	o.change(func(o *outgoing) { o.closed = true })
	o.release(func(*answer) bool { return true }, (*budget.Hold).Release)
}
