package command

import "time"

// This file defines the times that a state keeps from format 4 on, and how log entries change
// them.
//
// The running time is the time that the store has had a leader. Each leader measures its own term
// with its monotonic clock, and writes that into its entries. If any key has a TTL, a new leader
// also adds the downtime before its term. A wall clock affects that only at a cold start.

// MaxClockMillis is the highest running time, about 280 years. It fits into a time.Duration.
const MaxClockMillis = 1 << 43

// Clock is the part of a store.State that concerns time. It is zero below format 4.
type Clock struct {
	Running uint64 // the running time, in milliseconds
	Led     uint64 // the part of Running that belongs to the term of the newest command
	// Proposed is the wall clock of the newest command's proposer, in Unix milliseconds. Unlike the
	// replicated time, it recovers from a clock that was far ahead.
	Proposed uint64
	// FirstProposed and FirstRevision describe the cluster's first command in format 4. All its
	// backups share them.
	FirstProposed, FirstRevision uint64
	// Restored is true from a bootstrap until the first command, which raises the revision.
	Restored bool
}

// Advance applies an entry's tenure, and reports whether Running is the present time of that
// entry's leader.
func (s *Clock) Advance(t Tenure, term uint64) bool {
	if t.Term != term { // the leader has been elected again since it has read its clock
		return false
	}
	if t.Millis > s.Led {
		step := min(t.Millis-s.Led, MaxClockMillis-s.Running)
		s.Running, s.Led = s.Running+step, s.Led+step
	}
	return true
}

// Since is the running time from which a lease's remaining time counts. It is 0 if the lease is
// paused: each new leader then gives it all of that time.
type Since uint64

// Now returns the Since of a lease whose time starts to run in the newest entry. It rounds up, so
// that no lease ends early.
func (s *Clock) Now() Since { return Since(s.Running + 1) }

// Left returns how much of a lease's logged time remains.
func (s *Clock) Left(logged time.Duration, since Since) time.Duration {
	if since == 0 || uint64(since) >= s.Running {
		return logged
	}
	return max(0, logged-time.Duration(s.Running-uint64(since))*time.Millisecond)
}
