package timeline

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/store"
)

// mark is a state at which a chunk can end. The log alone does not tell the revision and the hash chain.
type mark struct {
	state        store.State
	at           time.Time // by this member's clock
	bytes        int64     // of all entries applied since Open
	leaseChanges uint64    // since Open
	generation   uint64
}

// hasChangesOf reports whether no key or lease has changed between m and a later mark.
func (m mark) hasChangesOf(later mark) bool {
	return m.state.Revision >= later.state.Revision && m.leaseChanges >= later.leaseChanges
}

// marks remembers the newest state, and earlier ones at regular distances.
type marks struct {
	every        int64 // bytes between two earlier marks
	most         int
	leaseChanges atomic.Uint64

	mu      sync.Mutex // protects the fields below
	latest  mark
	earlier []mark
}

func (m *marks) add(st store.State, bytes int64, generation uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if generation != m.latest.generation { // the hash chains of the replaced state may be wrong
		m.earlier = nil
	} else if bytes/m.every > m.latest.bytes/m.every {
		m.earlier = append(m.earlier[max(0, len(m.earlier)-m.most):], m.latest)
	}
	m.latest = mark{state: st, bytes: bytes, leaseChanges: m.leaseChanges.Load(), generation: generation, at: time.Now()}
}

// newest returns the current state.
func (m *marks) newest() mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	newest := m.latest
	newest.at = time.Now()
	return newest
}

// after returns the oldest mark after index, or the newest if there is none.
func (m *marks) after(index uint64) mark {
	newest := m.newest()
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.earlier, func(e mark) bool { return e.state.Index > index }); i >= 0 {
		return m.earlier[i]
	}
	return newest
}
