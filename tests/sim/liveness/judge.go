// Package liveness checks two rules while a fault lasts, for the simulation and the chaos tests:
//   - If a healthy majority can talk, writes resume within a bound.
//   - While no write can commit, no member reports that it is healthy beyond a bound.
package liveness

import (
	"fmt"
	"slices"
	"time"
)

// Limits are the bounds of the rules.
type Limits struct {
	Normal time.Duration // a write that takes longer counts as failed
	Resume time.Duration // by then, writes through the healthy majority must work
	Admit  time.Duration // after this long without a write, no member may report that it is healthy
}

// streak is how many writes in a row must succeed, because a single one may be luck.
const streak = 3

// Write is an attempt to write. All times are measured from the beginning of the fault.
type Write struct {
	Began, Ended time.Duration
	Err          error
}

// Trace is what was observed of one member, in order.
type Trace struct {
	ID      string
	Well    bool // it belongs to a healthy majority whose members can talk
	Writes  []Write
	Healthy []time.Duration // when it reported that it is healthy
	// NewLeaders is when it was first seen to have applied an entry in a new term. That is a write
	// of the leader itself, which may commit although those of the observer cannot.
	NewLeaders []time.Duration
}

// Record is what was observed during one fault.
type Record struct {
	Limits
	Traces []Trace
	Length time.Duration
}

// Judge returns the violations of the rules.
func (r *Record) Judge() (violations []string) {
	for _, t := range r.Traces {
		if at, ok := t.resumed(); t.Well && (!ok || at > r.Resume) {
			violations = append(violations, fmt.Sprintf("writes through %s did not resume within %v, although a healthy majority can talk: %v", t.ID, r.Resume, t.Writes))
		}
		if i := slices.IndexFunc(t.Healthy, r.stopped); i >= 0 {
			violations = append(violations, fmt.Sprintf("%s reports that it is healthy after %v, although no write has committed for %v", t.ID, t.Healthy[i], r.Admit))
		}
	}
	return violations
}

// Resumed returns when writes worked through all members that are well.
func (r *Record) Resumed() (at time.Duration, ok bool) {
	for _, t := range r.Traces {
		if !t.Well {
			continue
		}
		own, ok := t.resumed()
		if !ok {
			return 0, false
		}
		at = max(at, own)
	}
	return at, true
}

// Stopped reports whether the second rule applied at any time.
func (r *Record) Stopped() bool { return r.stopped(r.Length - 2*r.Normal) }

// resumed returns when the first streak of successful writes began.
func (t *Trace) resumed() (time.Duration, bool) {
	inRow := 0
	for i, w := range t.Writes {
		if inRow++; w.Err != nil {
			inRow = 0
		}
		if inRow == streak {
			return t.Writes[i+1-streak].Began, true
		}
	}
	return 0, false
}

// stopped reports whether writes had been impossible for longer than Admit at the given time. They
// may have just become possible, so the next attempt must have failed as well.
func (r *Record) stopped(at time.Duration) bool {
	from, to := at-r.Admit, at+2*r.Normal
	succeeded := func(w Write) bool { return w.Err == nil && w.Ended >= from && w.Began <= to }
	within := func(at time.Duration) bool { return at >= from && at <= to }
	return from >= 0 && to <= r.Length && !slices.ContainsFunc(r.Traces, func(t Trace) bool {
		return slices.ContainsFunc(t.Writes, succeeded) || slices.ContainsFunc(t.NewLeaders, within)
	})
}
