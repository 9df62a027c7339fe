package hint

import (
	"context"
	"sync"
)

// This file lets a series of calls notice that another store has taken a client's address.
// The same revision means something else there. A lineage is the random ID of a store's history.
// It also notices when an older copy of the same store may have taken the address.

// Lineages follows the lineages in the responses to a series of calls. The zero value is ready to
// use, and it is safe for concurrent use.
type Lineages struct {
	mu      sync.Mutex
	latest  map[any]string // by client, because a wrapper of kv.KV may use several stores
	changed bool
	reached int64 // see Reach

	positions map[any]position // by client; see starts.go
	doubted   bool
}

type lineagesKey struct{}

// WithLineages returns a context that takes t to the clients. Unlike an option, it passes through any
// wrapper of kv.KV.
func WithLineages(ctx context.Context, t *Lineages) context.Context {
	return context.WithValue(ctx, lineagesKey{}, t)
}

// LineagesOf returns the Lineages of ctx, or nil.
func LineagesOf(ctx context.Context) *Lineages {
	t, _ := ctx.Value(lineagesKey{}).(*Lineages)
	return t
}

// Note records the lineage in a response to client. An empty one says nothing. t may be nil.
func (t *Lineages) Note(client any, lineage []byte) {
	if t == nil || len(lineage) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.latest == nil {
		t.latest = map[any]string{}
	}
	if known, ok := t.latest[client]; ok && known != string(lineage) {
		t.changed = true
	}
	t.latest[client] = string(lineage)
}

// Changed reports whether a lineage has changed since the last call of Accept.
func (t *Lineages) Changed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}

// Reach records that a watch of the expected store has reached a revision. A client knows that from
// progress reports, which its caller may not get.
func (t *Lineages) Reach(revision int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reached = revision
}

// Reached returns the latest revision that was passed to Reach, or 0.
func (t *Lineages) Reached() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reached
}

// Accept makes the latest lineages the expected ones.
func (t *Lineages) Accept() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.changed {
		t.changed = false
		t.reached = 0
	}
}
