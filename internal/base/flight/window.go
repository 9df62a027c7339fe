// Package flight decides how many batches, entries or appends may be on their way at the same time.
//
// Each of them has a fixed cost, so few large ones are cheapest. But while one travels, no
// processor and no disk works on it, and waiting for it only adds a round trip to the next. So the
// number follows the ratio of the time in the network to the time that is spent on work.
package flight

import (
	"math"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
)

const (
	// MaxExtra is the most flights that a window allows beyond its base. A write then waits for a
	// thirty-second of a round trip on average.
	MaxExtra = 16
	// No flight beyond the base begins while MaxBytes are in flight. It is gRPC's window between
	// members.
	MaxBytes = 4 << 20
	// FirstBytes takes the place of MaxBytes until the link has shown that it carries more.
	// A long link may have little bandwidth, and messages that share it would all run out of time.
	FirstBytes = 1 << 20
	// Flights of largeFlight bytes gain nothing by waiting for more contents, and their work is
	// spread over several stages that run at the same time. So largeFactor times as many are
	// allowed beyond the base. MaxBytes keeps them below MaxExtra.
	largeFlight = MaxBytes / MaxExtra
	largeFactor = 3
	// minWork keeps the window at its base in a local network, however fast the disks are.
	minWork = time.Millisecond
)

// Window counts what is in flight. It allows Base flights without a network, and more the longer
// the round trip is. If they begin to wait for each other, their work takes longer, and the window
// shrinks.
//
// A Window is not safe for concurrent use.
type Window struct {
	// Base is the number of flights that are always allowed.
	Base int
	// Bytes takes the place of MaxBytes if it is lower and not 0.
	// A member's batches get a sixteenth of MaxInFlightBytes, because the leader's queue must hold
	// those of all members.
	Bytes int64
	// Wake is called on a goroutine of its own when a flight that Due has held back is due.
	Wake func()
	// Busy may be nil.
	Busy *busy.Meter

	flights, bytes int
	extra          int           // flights allowed beyond Base
	latency        time.Duration // of recent flights
	due            time.Time     // when the next flight should begin
	timer          *time.Timer   // calls Wake at wakeAt; nil before its first use
	wakeAt         time.Time
	landed         float64 // the bytes that arrived within about one latency before landedAt
	landedAt       time.Time
}

// Flight is something that a window counts until it is passed to End.
type Flight struct {
	began time.Time
	bytes int
}

// beyondBase returns how many further flights are allowed. Nothing works on one that waits for a
// processor either.
func (w *Window) beyondBase() int {
	if w.Busy.Now() {
		return MaxExtra
	}
	return w.extra
}

// Wide reports whether the window allows more than its base.
func (w *Window) Wide() bool { return w.beyondBase() > 0 }

// CanSend reports whether another flight may begin.
func (w *Window) CanSend() bool {
	if w.flights < w.Base {
		return true
	}
	extra := w.beyondBase()
	if w.bytes >= w.flights*largeFlight {
		extra *= largeFactor
	}
	return w.flights < w.Base+extra && w.bytes < MaxBytes && (w.Bytes == 0 || int64(w.bytes) < w.Bytes) &&
		(w.bytes < FirstBytes || float64(w.bytes) < FirstBytes+2*w.recent(time.Now()))
}

// Due reports whether a flight that is not full has waited long enough for more contents. This
// spreads the flights over the round trip. Otherwise a burst would fill the window, and whatever
// comes next would wait for nearly a whole round trip. Due is true unless the window is wide and
// its base is in use.
func (w *Window) Due() bool {
	if !w.Wide() || w.flights < w.Base {
		return true
	}
	early := time.Until(w.due)
	switch {
	case early <= 0:
		return true
	case w.timer == nil:
		w.timer = time.AfterFunc(early, w.Wake)
	case !w.wakeAt.Equal(w.due):
		w.timer.Reset(early)
	}
	w.wakeAt = w.due
	return false
}

// Begin counts a flight of this size.
func (w *Window) Begin(bytes int) Flight {
	now := time.Now()
	w.flights++
	w.bytes += bytes
	// A late flight lets the next one be as much earlier, up to one gap. So flights that another
	// window has already spread out pass without waiting again.
	gap := w.latency / time.Duration(w.beyondBase()+1)
	w.due = now.Add(gap - min(max(now.Sub(w.due), 0), gap))
	return Flight{now, bytes}
}

// Cancel ends a flight that has failed, and therefore says nothing about the link.
func (w *Window) Cancel(f Flight) {
	w.flights--
	w.bytes -= f.bytes
}

// End ends a flight that has been answered. network is how much of its time it has spent traveling.
func (w *Window) End(f Flight, network time.Duration) {
	w.Cancel(f)
	now := time.Now()
	w.landed, w.landedAt = w.recent(now)+float64(f.bytes), now
	// The latency falls faster than it rises, so that a single pause narrows the window only
	// briefly.
	switch took := now.Sub(f.began); {
	case w.latency == 0:
		w.latency = took
	case took < w.latency:
		w.latency -= (w.latency - took) / 2
	default:
		w.latency += (took - w.latency) / 8
	}
	// network/work flights would just keep the workers busy. Twice as many make up for uneven
	// arrivals.
	network = min(network, w.latency)
	w.extra = int(min(2*network/max(w.latency-network, minWork), MaxExtra))
}

// recent returns about how many bytes have arrived within the last latency.
func (w *Window) recent(now time.Time) float64 {
	if w.latency == 0 {
		return 0
	}
	return w.landed * math.Exp(-float64(now.Sub(w.landedAt))/float64(w.latency))
}
