package consensus

import (
	"sync"
	"time"
)

// freshness determines how stale this member's state may be. A read index covers everything that
// was acknowledged before it was requested. Once that index has been applied, the state is at least
// as recent as the request. The leader's heartbeats and raft's LastContact cannot be used for this,
// because they carry no commit index.
type freshness struct {
	mu sync.Mutex // guards the fields below
	// waiting is the read index that this member is waiting to apply. Newer ones are ignored until it
	// has been applied, because a steady stream of them could otherwise keep replacing it. applied is
	// the latest read index that has been applied.
	waiting, applied readPoint
	// earlier is the latest applied read index of a term before that of applied.
	earlier readPoint
}

// readPoint is a read index and the time at which it was requested.
type readPoint struct {
	asked time.Time // zero if there is none
	index uint64
	term  uint64 // of the leader that gave it
}

// note records the response to a request for a read index.
func (f *freshness) note(p readPoint, applied uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.settle(applied) {
		f.waiting = p
		f.settle(applied)
	}
}

// settle returns true if no read index is waiting to be applied.
func (f *freshness) settle(applied uint64) bool {
	if f.waiting.index > applied {
		return false
	}
	if f.waiting.asked.After(f.applied.asked) {
		if f.waiting.term > f.applied.term {
			f.earlier = f.applied
		}
		f.applied = f.waiting
	}
	return true
}

// ReadWait returns for how long this member has lacked entries that a read needs, or 0.
func (n *Node) ReadWait() time.Duration {
	f, applied := &n.reads.fresh, n.cfg.State.State().Index
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.settle(applied) {
		return 0
	}
	return time.Since(f.waiting.asked)
}

// within reports whether the state is at most d old. applied is the state's applied index.
func (f *freshness) within(d time.Duration, applied uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.settle(applied)
	return f.applied.within(d)
}

// withinByTerm is like within, but ignores the read indexes of terms after term.
func (f *freshness) withinByTerm(d time.Duration, applied, term uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.settle(applied)
	p := f.applied
	if p.term > term {
		p = f.earlier
	}
	return p.term <= term && p.within(d)
}

// within reports whether p was requested at most d ago.
func (p readPoint) within(d time.Duration) bool {
	if p.asked.IsZero() {
		return false
	}
	// Use both clocks: the monotonic clock stops while the machine is suspended, and the wall clock
	// can be set back.
	wall := time.Now().Round(0).Sub(p.asked.Round(0))
	return max(time.Since(p.asked), wall) <= d
}
