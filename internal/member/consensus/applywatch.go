package consensus

import (
	"sync"
	"time"
)

// ApplyWatch stops the member when an apply exceeds the write deadline. Otherwise, a leader whose
// disk has stalled would remain the leader by sending heartbeats, but never complete a request.
//
// An apply that is making progress may take as long as it needs. Otherwise, every member would stop
// at the same entry, and again after each restart. An apply is making progress if:
//   - It keeps reading rows. A single operation may need many of them.
//   - It is waiting because writes arrive faster than the disk can compact them, and compactions
//     are still finishing tables.
type ApplyWatch struct {
	deadline time.Duration
	progress func() (looks int64, stalled bool, tables int64)
	fail     func()

	mu            sync.Mutex // protects the fields below
	timer         *time.Timer
	looks, tables int64
	left          int // timers left until the deadline, unless there is progress
	over          bool
}

// applySteps is the number of consecutive timers that make up the deadline. With a single timer, an
// apply would look stalled whenever the process had been suspended.
const applySteps = 10

// WatchApply starts watching an apply. progress returns how many rows the apply has read, whether
// it is waiting for compactions, and how many tables the compactions have finished. fail is called
// if the deadline is exceeded.
func WatchApply(deadline time.Duration, progress func() (looks int64, stalled bool, tables int64), fail func()) *ApplyWatch {
	w := &ApplyWatch{deadline: deadline, progress: progress, fail: fail}
	w.looks, _, w.tables = progress()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left = applySteps
	w.timer = time.AfterFunc(deadline/applySteps, w.ring)
	return w
}

func (w *ApplyWatch) ring() {
	looks, stalled, tables := w.progress()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.over:
	case looks != w.looks, stalled && tables != w.tables:
		w.looks, w.tables, w.left = looks, tables, applySteps
		w.timer.Reset(w.deadline / applySteps)
	case w.left > 1:
		w.left--
		w.timer.Reset(w.deadline / applySteps)
	default:
		w.over = true
		go w.fail() // in a goroutine, because it may need locks that the apply holds
	}
}

// Stop must be called when the apply has finished.
func (w *ApplyWatch) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = true
	w.timer.Stop()
}
