// Package busy adapts a store to an application that keeps all processors busy.
//
// The scheduling latency is how long a goroutine waits for a processor after it has yielded, or
// after the network or the disk has woken it. In an idle process, that is microseconds. Each
// goroutine that computes adds 10 to 20 ms, divided by the number of processors.
// docs/internals/busy.md has the rules that follow.
package busy

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// longLatency is the time slice of Go's scheduler. If the latency is this long, another
	// goroutine has used up its slice.
	longLatency = 10 * time.Millisecond
	// A peak ends with shortSamples samples in a row of less than half of longLatency. A single one
	// may be luck.
	shortSamples = 4
	// unaskedSamples ends the observation of a peak in which no store is interested any more.
	unaskedSamples = 64
	// gatherTime is how long Gather may begin further yields.
	gatherTime = 2 * time.Millisecond
)

// process is shared by all stores and clients, as Go's scheduler is.
var process = scheduler{latency: yieldTimed}

func yieldTimed() time.Duration {
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}

// Now reports whether the latency is long at this moment. It may choose between two correct ways,
// but never decides a verdict.
func Now() bool { return process.busy() }

// Yield lets other goroutines run, unless the latency is long.
func Yield() { process.yield() }

// Gather yields while count grows, so that callers who have just received their results can join
// the next batch. Independent callers never stop arriving, so it waits for at most gatherTime and
// one yield.
func Gather(count func() int) { process.gather(count) }

// scheduler knows whether yielding is cheap.
type scheduler struct {
	latency func() time.Duration      // yields, and returns how long that took
	peak    atomic.Pointer[time.Time] // since when the latency is long, or nil
	asked   atomic.Bool               // busy has been called since observe's last sample
}

func (s *scheduler) busy() bool {
	since := s.peak.Load()
	if since == nil || time.Since(*since) < 0 { // the clock of testing/synctest is in the past, and no yield takes time there
		return false
	}
	if !s.asked.Load() {
		s.asked.Store(true)
	}
	return true
}

// yield reports whether it has yielded, and the latency was short.
func (s *scheduler) yield() bool { return !s.busy() && s.measure() < longLatency }

// measure yields once, and returns the latency.
func (s *scheduler) measure() time.Duration {
	latency := s.latency()
	if latency >= longLatency && s.peak.CompareAndSwap(nil, new(time.Now())) {
		go s.observe()
	}
	return latency
}

// observe yields until the peak is over, so that no call has to wait for a latency to find that
// out.
func (s *scheduler) observe() {
	defer s.peak.Store(nil)
	for short, unasked := 0, 0; short < shortSamples && unasked < unaskedSamples; {
		short++
		if s.latency() >= longLatency/2 {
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
