package timeline

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/store"
)

// stop is a state at which a chunk can end. The log alone does not tell the revision and the hash chain.
type stop struct {
	state        store.State
	at           time.Time // by this member's clock
	bytes        int64     // of all entries applied since Open
	leaseChanges uint64    // since Open
	generation   uint64
}

// hasChangesOf reports whether no key or lease has changed between m and a later stop.
func (m stop) hasChangesOf(later stop) bool {
	return m.state.Revision >= later.state.Revision && m.leaseChanges >= later.leaseChanges
}

// stops remembers the newest state, and earlier ones at regular distances.
type stops struct {
	every        int64 // bytes between two earlier stops
	most         int
	leaseChanges atomic.Uint64

	mu      sync.Mutex // protects the fields below
	latest  stop
	earlier []stop
}

// add reports whether the state has a new leader's first command, or a new lineage.
func (m *stops) add(st store.State, bytes int64, generation uint64) (news bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if generation != m.latest.generation { // the hash chains of the replaced state may be wrong
		m.earlier = nil
	} else if bytes/m.every > m.latest.bytes/m.every {
		m.earlier = append(m.earlier[max(0, len(m.earlier)-m.most):], m.latest)
	}
	news = st.CommandTerm != m.latest.state.CommandTerm || st.Lineage() != m.latest.state.Lineage()
	m.latest = stop{state: st, bytes: bytes, leaseChanges: m.leaseChanges.Load(), generation: generation, at: time.Now()}
	return news
}

// newest returns the current state.
func (m *stops) newest() stop {
	m.mu.Lock()
	defer m.mu.Unlock()
	newest := m.latest
	newest.at = time.Now()
	return newest
}

// after returns the oldest stop after index, or the newest if there is none.
func (m *stops) after(index uint64) stop {
	newest := m.newest()
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.earlier, func(e stop) bool { return e.state.Index > index }); i >= 0 {
		return m.earlier[i]
	}
	return newest
}
