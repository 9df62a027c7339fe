package wait

import (
	"sync"
	"time"
)

// Watched is an operation that a Watchdog watches. Its methods are called with the Watchdog's lock
// held, so they must neither wait for the operation nor call the Watchdog.
type Watched interface {
	// Progressed reports whether the operation has made progress since the last call. The deadline
	// then starts over.
	Progressed() bool
	// Overdue is called once, when the deadline has passed.
	Overdue()
}

// watchdogSteps is the number of consecutive timers that make up a deadline. A single timer would
// also expire if the process had merely been suspended.
const watchdogSteps = 10

// Watchdog notices an operation that hangs and cannot be cancelled, such as a write to the disk.
// The zero value is ready. It watches one operation at a time, and allocates only for the first.
type Watchdog struct {
	mu    sync.Mutex // protects the fields below
	timer *time.Timer
	op    Watched
	step  time.Duration
	left  int // steps until the deadline; 0 if nothing is watched
}

// Start begins to watch op.
func (w *Watchdog) Start(op Watched, deadline time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.op = op
	w.step = deadline / watchdogSteps
	w.left = watchdogSteps
	if w.timer == nil {
		w.timer = time.AfterFunc(w.step, w.ring)
	} else {
		w.timer.Reset(w.step)
	}
}

func (w *Watchdog) ring() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.left == 0 {
		return
	}
	w.left--
	if w.op.Progressed() {
		w.left = watchdogSteps
	}
	if w.left == 0 {
		w.op.Overdue()
	} else {
		w.timer.Reset(w.step)
	}
}

// Stop must follow each Start. Once it has returned, no method of the operation is running or will
// be called.
func (w *Watchdog) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left = 0
	w.timer.Stop()
}
