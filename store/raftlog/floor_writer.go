package raftlog

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// floorInterval is how long the floor's indexes may lag behind the log. A shorter interval would
// cost more syncs, and a longer one would hide the loss of more entries.
const floorInterval = time.Second

// floorWriter writes a Guard's floor.
//
// Invariants:
//   - The floor is raised after the log or the stable store has been written, and lowered before
//     the log is truncated. A crash in between therefore leaves a floor that is too low, which does
//     not cause a false alarm.
//   - Terms never decrease. Index decreases only in lower and whole, and Applied only in whole.
//   - While the member is below its floor, Index decreases only if a conflict with a leader proves
//     that the entries after it were never committed.
type floorWriter struct {
	floor    *Floor
	applied  func() uint64
	deadline time.Duration
	failed   *failure
	worker   *worker       // runs all writes to the floor, and computes the new states
	changed  chan struct{} // capacity 1: there is something to write
	quit     chan struct{}
	ended    chan struct{} // closed when run has returned
	released chan struct{} // closed when the floor has been closed

	mu struct { // protects the fields below; never held across a write
		sync.Mutex
		end   raft.Log // index and term of the log's last entry, as far as known
		below bool     // whether the member lacks something that the floor records
	}
}

func startFloorWriter(o GuardOptions, failed *failure) *floorWriter {
	k := &floorWriter{
		floor:    o.Floor,
		applied:  o.Applied,
		deadline: o.Deadline,
		failed:   failed,
		worker:   startWorker(failed),
		changed:  make(chan struct{}, 1),
		quit:     make(chan struct{}),
		ended:    make(chan struct{}),
		released: make(chan struct{}),
	}
	if k.applied == nil {
		k.applied = func() uint64 { return 0 }
	}
	go k.run()
	return k
}

// run writes the indexes after they have changed, but at most once per floorInterval.
func (k *floorWriter) run() {
	defer close(k.ended)
	for k.wait(k.changed, nil) {
		timer := time.NewTimer(floorInterval)
		due := k.wait(nil, timer.C)
		timer.Stop()
		if !due {
			return
		}
		select {
		case <-k.changed: // covered by this write
		default:
		}
		if err := k.write(k.advanced); err != nil {
			k.failed.fail(err)
			return
		}
	}
}

// wait waits for either channel. It returns false if the writer has been closed or has failed.
func (k *floorWriter) wait(changed <-chan struct{}, due <-chan time.Time) bool {
	select {
	case <-changed:
		return true
	case <-due:
		return true
	case <-k.quit:
		return false
	case <-k.failed.ch:
		return false
	}
}

// stored records last as the new end of the log. It runs after every StoreLogs, so it must be
// cheap.
func (k *floorWriter) stored(last *raft.Log) {
	k.mu.Lock()
	k.mu.end.Index, k.mu.end.Term = last.Index, last.Term
	k.mu.Unlock()
	select {
	case k.changed <- struct{}{}:
	default:
	}
}

// write changes the floor and returns once the change is on stable storage.
func (k *floorWriter) write(change func(s FloorState) FloorState) error {
	return k.worker.do("floor", k.deadline, func() error {
		old := k.floor.State()
		if s := change(old); s != old {
			return k.floor.Write(s)
		}
		return nil
	})
}

// advanced returns s with the current indexes. It never lowers them.
func (k *floorWriter) advanced(s FloorState) FloorState {
	applied := k.applied()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.below {
		return s
	}
	if end := k.mu.end; end.Index >= s.Index && end.Index > 0 {
		s.Index, s.IndexTerm = end.Index, end.Term
	}
	s.Applied = max(s.Applied, applied)
	return s
}

// lower is called before the entries after (index, term) are deleted from the log. reset is true if
// the log is being emptied because a snapshot was installed, which proves nothing about entries
// that were lost earlier.
func (k *floorWriter) lower(index, term uint64, reset bool) error {
	k.mu.Lock()
	k.mu.end.Index, k.mu.end.Term = index, term
	if reset {
		k.mu.end.Index = 0
	}
	keep := k.mu.below && reset
	k.mu.Unlock()
	return k.write(func(s FloorState) FloorState {
		if s.Index > index && !keep {
			s.Index, s.IndexTerm = index, term
		}
		return k.advanced(s)
	})
}

func (k *floorWriter) term(term uint64) error {
	return k.write(func(s FloorState) FloorState {
		s.Term = max(s.Term, term)
		return k.advanced(s)
	})
}

// vote is called once raft has stored both parts of its vote. Until then, the member has not
// promised anything.
func (k *floorWriter) vote(term uint64, candidate []byte) error {
	return k.write(func(s FloorState) FloorState {
		if term >= s.VoteTerm {
			s.VoteTerm, s.Candidate = term, cutCandidate(string(candidate))
		}
		return k.advanced(s)
	})
}

// whole makes the floor follow the log again, beginning with the current indexes.
func (k *floorWriter) whole() error {
	return k.write(func(s FloorState) FloorState {
		s.Applied = k.applied()
		k.mu.Lock()
		defer k.mu.Unlock()
		s.Index, s.IndexTerm = k.mu.end.Index, k.mu.end.Term
		k.mu.below = false
		return s
	})
}

// close writes the indexes one last time, unless there was a fatal error. It then closes the floor.
// If a write is hanging, that happens in the background.
func (k *floorWriter) close() error {
	close(k.quit)
	<-k.ended
	var err error
	if k.failed.err() == nil {
		err = k.write(k.advanced)
	}
	k.worker.end()
	var closeErr error
	go func() {
		defer close(k.released)
		<-k.worker.ended
		closeErr = k.floor.Close()
	}()
	var expired <-chan time.Time
	if k.deadline > 0 {
		timer := time.NewTimer(k.deadline)
		defer timer.Stop()
		expired = timer.C
	}
	if errors.Is(k.failed.err(), ErrStalled) {
		return err // the disk is hanging, so do not wait again
	}
	select {
	case <-k.released:
		return errors.Join(err, closeErr)
	case <-expired:
		return k.failed.fail(stalled("close", k.deadline))
	}
}
