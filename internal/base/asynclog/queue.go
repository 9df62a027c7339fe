// Package asynclog keeps a log that blocks, such as a full pipe, from stopping its callers.
//
// While the log keeps up, a line is written before its call returns, so even a crash loses none.
// Otherwise, lines wait in memory, in their order. A goroutine exists only while there are lines to
// write.
//
// The root package wraps Config.Logger with it, and the commands wrap their standard error.
package asynclog

import (
	"sync"
	"time"
)

const (
	// callTime is how long a call waits for its own line. It is small beside a heartbeat, because
	// raft logs from its loop.
	callTime = 10 * time.Millisecond
	// A log that has spent stuckTime on one line counts as blocked, and a flush does not wait for
	// it.
	stuckTime = time.Second
	// flushTime limits a flush of a log that is slow, but works.
	flushTime = 5 * time.Second
	// maxLines limits the memory to a few megabytes. Beyond it, the oldest lines are dropped.
	maxLines = 10_000
)

// queue runs the functions that write lines, one at a time.
type queue struct {
	report func(dropped int) // writes a line in place of the dropped ones

	mu      sync.Mutex // protects the fields below
	lines   []func()
	dropped int
	idle    chan struct{} // closed when drain ends; nil if it is not running
	began   time.Time     // when drain took its current line
	behind  bool          // a call has given up waiting, so the others do not wait until drain ends
}

func (q *queue) add(write func()) {
	written := make(chan struct{})
	if behind := q.push(func() { write(); close(written) }); behind {
		return
	}
	t := time.NewTimer(callTime)
	defer t.Stop()
	select {
	case <-written:
	case <-t.C:
		q.mu.Lock()
		defer q.mu.Unlock()
		q.behind = q.idle != nil
	}
}

func (q *queue) push(write func()) (behind bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == maxLines {
		q.lines[0], q.lines = nil, q.lines[1:]
		q.dropped++
	}
	q.lines = append(q.lines, write)
	if q.idle == nil {
		q.idle, q.began = make(chan struct{}), time.Now()
		go q.drain()
	}
	return q.behind
}

func (q *queue) drain() {
	for write := q.next(); write != nil; write = q.next() {
		write()
	}
}

// next returns nil if there is nothing to write. drain must then end.
func (q *queue) next() (write func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == 0 {
		close(q.idle)
		q.lines = nil
		q.idle = nil
		q.behind = false
		return nil
	}
	q.began = time.Now()
	write = q.lines[0]
	q.lines[0] = nil
	q.lines = q.lines[1:]
	dropped := q.dropped
	q.dropped = 0
	if dropped == 0 {
		return write
	}
	line := write
	return func() { q.report(dropped); line() }
}

// flush waits until all lines are written, the log counts as blocked, or flushTime has passed.
func (q *queue) flush() {
	for end := time.Now().Add(flushTime); ; {
		q.mu.Lock()
		idle, left := q.idle, min(time.Until(q.began.Add(stuckTime)), time.Until(end))
		q.mu.Unlock()
		if idle == nil || left <= 0 {
			return
		}
		select {
		case <-idle:
		case <-time.After(left):
		}
	}
}
