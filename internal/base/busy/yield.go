// Package busy adapts a store to an application that keeps all processors busy.
//
// A turn is how long a goroutine waits for a processor after it has yielded, or after the network or the disk has woken
// it. In an idle process, that is microseconds. Each goroutine that computes adds 10 to 20 ms, divided by the number of
// processors. docs/internals/busy.md has the rules that follow.
package busy

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// longTurn is the time slice of Go's scheduler. In a turn this long, another goroutine has used up its slice.
	longTurn = 10 * time.Millisecond
	// A peak ends with shortTurns turns in a row of less than half of longTurn. A single one may be luck.
	shortTurns = 4
	// unaskedTurns ends the observation of a peak in which no store is interested any more.
	unaskedTurns = 64
	// gatherTime is how long Gather may begin further yields.
	gatherTime = 2 * time.Millisecond
)

// process is shared by all stores and clients, as Go's scheduler is.
var process = scheduler{turn: yieldTimed}

func yieldTimed() time.Duration {
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}

// Now reports whether turns are long at this moment. It may choose between two correct ways, but never decides a verdict.
func Now() bool { return process.busy() }

// Yield lets other goroutines run, unless turns are long.
func Yield() { process.yield() }

// Gather yields while count grows, so that callers who have just received their results can join the next batch.
// Independent callers never stop arriving, so it waits for at most gatherTime and one turn.
func Gather(count func() int) { process.gather(count) }

// scheduler knows whether yielding is cheap.
type scheduler struct {
	turn  func() time.Duration      // yields, and returns how long that took
	peak  atomic.Pointer[time.Time] // since when turns are long, or nil
	asked atomic.Bool               // busy has been called since observe's last turn
}

func (s *scheduler) busy() bool {
	since := s.peak.Load()
	if since == nil || time.Since(*since) < 0 { // the clock of testing/synctest is in the past, and no turn takes time there
		return false
	}
	if !s.asked.Load() {
		s.asked.Store(true)
	}
	return true
}

// yield reports whether it has yielded for only a short turn.
func (s *scheduler) yield() bool { return !s.busy() && s.measure() < longTurn }

// measure waits for one turn, and returns it.
func (s *scheduler) measure() time.Duration {
	turn := s.turn()
	if turn >= longTurn && s.peak.CompareAndSwap(nil, new(time.Now())) {
		go s.observe()
	}
	return turn
}

// observe yields until the peak is over, so that no call has to wait for a turn to find that out.
func (s *scheduler) observe() {
	defer s.peak.Store(nil)
	for short, unasked := 0, 0; short < shortTurns && unasked < unaskedTurns; {
		short++
		if s.turn() >= longTurn/2 {
			short = 0
		}
		unasked++
		if s.asked.Swap(false) {
			unasked = 0
		}
	}
}

func (s *scheduler) gather(count func() int) {
	for before, began := count(), time.Now(); s.yield(); {
		n := count()
		if n <= before || time.Since(began) >= gatherTime {
			return
		}
		before = n
	}
}
