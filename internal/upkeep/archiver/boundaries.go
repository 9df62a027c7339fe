package archiver

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/store"
)

// chunkBoundary is a state that the member has recorded after applying a log entry. A chunk can end
// only at such a state, because its name contains the revision and the running hash, which the log
// alone does not provide.
//
// There is a boundary for every 4 MiB of log, so that a backlog is uploaded in parts.
type chunkBoundary struct {
	state        store.State
	at           time.Time // when it was recorded, by this member's clock
	bytes        int64     // the size of all log entries applied since Open
	leaseChanges uint64    // how often a lease has changed since Open
	generation   uint64
}

// hasChangesOf reports whether m already includes all changes of keys and leases that the later
// boundary has.
func (m chunkBoundary) hasChangesOf(later chunkBoundary) bool {
	return m.state.Revision >= later.state.Revision && m.leaseChanges >= later.leaseChanges
}

// boundaryTracker records the states at which a chunk can end: the newest state, and earlier ones
// at regular distances in the log.
type boundaryTracker struct {
	intervalBytes int64 // the bytes of log between two earlier boundaries
	maxEarlier    int
	leaseChanges  atomic.Uint64

	mu      sync.Mutex // protects the fields below
	latest  chunkBoundary
	earlier []chunkBoundary
}

// add records the state after newly applied entries. It returns true if they include a new leader's
// first command, or change the history ID.
func (m *boundaryTracker) add(st store.State, bytes int64, generation uint64) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if generation != m.latest.generation {
		// The state has been replaced, and the running hashes of the old one may be wrong.
		m.earlier = nil
	} else if bytes/m.intervalBytes > m.latest.bytes/m.intervalBytes {
		m.earlier = append(m.earlier[max(0, len(m.earlier)-m.maxEarlier):], m.latest)
	}
	changed = st.CommandTerm != m.latest.state.CommandTerm || st.Lineage() != m.latest.state.Lineage()
	m.latest = chunkBoundary{state: st, bytes: bytes, leaseChanges: m.leaseChanges.Load(), generation: generation, at: time.Now()}
	return changed
}

// newest returns the boundary at the member's current state, with the current time.
func (m *boundaryTracker) newest() chunkBoundary {
	m.mu.Lock()
	defer m.mu.Unlock()
	newest := m.latest
	newest.at = time.Now()
	return newest
}

// after returns the oldest recorded boundary after the log index, or the newest boundary if there
// is none.
func (m *boundaryTracker) after(index uint64) chunkBoundary {
	newest := m.newest()
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.earlier, func(e chunkBoundary) bool { return e.state.Index > index }); i >= 0 {
		return m.earlier[i]
	}
	return newest
}
