// Package transfer moves a whole state between members. It reads the state for followers, repairs and
// backups at a limited rate, so that callers keep their share of the disk, and receives it on a
// follower. The snapshot store in the root package and package integrity call it.
//
// It also retains the log entries that a follower needs after a snapshot (see [Feeds]). Otherwise a
// slow follower would need one snapshot after another.
package transfer

import (
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/store/raftlog"
)

// Feeds pins the log for followers that have been sent a snapshot, until they have caught up.
// Otherwise, the log could be truncated before a follower has received it, and that follower would
// need one snapshot after another. Entries from the pinned index onwards are not deleted. The
// pinned index is that of the last entry that the follower has. A pin expires if it makes no
// progress or retains too many bytes, and ends with the leadership in which it began.
type Feeds struct {
	Commit func() uint64 // the leader's commit index
	n      atomic.Int32  // len(pins), which is nearly always 0; read on each append without holding the lock
	mu     sync.Mutex    // protects pins
	pins   map[string]leaderPin
}

type leaderPin struct {
	*raftlog.Pin
	leads func() bool // see Reader.Leads
}

// Begin assigns r's pin to the follower that is receiving the snapshot.
func (f *Feeds) Begin(id string, r *Reader) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old, ok := f.pins[id]; ok {
		old.Release()
	}
	if f.pins == nil {
		f.pins = make(map[string]leaderPin)
	}
	f.pins[id] = leaderPin{r.Pin, r.Leads}
	f.n.Store(int32(len(f.pins)))
}

// Matched records that a follower has the log up to index.
func (f *Feeds) Matched(id string, index uint64) {
	if f.n.Load() == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	pin, ok := f.pins[id]
	if !ok {
		return
	}
	pin.Advance(index) // raft sends this entry's term together with the next entry
	if !pin.Held() || index >= f.Commit() {
		f.endLocked(id)
	}
}

// Pins reports whether the log is kept for a follower.
func (f *Feeds) Pins(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	pin, ok := f.pins[id]
	return ok && pin.Held()
}

// ReleaseDeposed releases the pins of terms that this member does not lead any more. Only a leader
// sees a follower catch up, so they would stay until they expire.
func (f *Feeds) ReleaseDeposed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, pin := range f.pins {
		if !pin.leads() {
			f.endLocked(id)
		}
	}
}

func (f *Feeds) endLocked(id string) {
	f.pins[id].Release()
	delete(f.pins, id)
	f.n.Store(int32(len(f.pins)))
}
