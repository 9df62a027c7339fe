package consensus

import (
	"time"

	"github.com/replkv/replkv/internal/base/wait"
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
	watchdog      wait.Watchdog
	progress      func() (looks int64, stalled bool, tables int64)
	fail          func()
	looks, tables int64
}

// NewApplyWatch returns a watch for one apply after another. progress returns how many rows the apply has read, whether
// it is waiting for compactions, and how many tables the compactions have finished. It must not
// block. fail is called if the deadline is exceeded.
func NewApplyWatch(progress func() (looks int64, stalled bool, tables int64), fail func()) *ApplyWatch {
	return &ApplyWatch{progress: progress, fail: fail}
}

// Start starts watching an apply.
func (w *ApplyWatch) Start(deadline time.Duration) {
	w.looks, _, w.tables = w.progress()
	w.watchdog.Start(w, deadline)
}

// Progressed implements wait.Watched.
func (w *ApplyWatch) Progressed() bool {
	looks, stalled, tables := w.progress()
	if looks == w.looks && (!stalled || tables == w.tables) {
		return false
	}
	w.looks, w.tables = looks, tables
	return true
}

// Overdue implements wait.Watched. fail gets its own goroutine, because it may need locks that the apply holds.
func (w *ApplyWatch) Overdue() { go w.fail() }

// Stop must be called when the apply has finished.
func (w *ApplyWatch) Stop() { w.watchdog.Stop() }
