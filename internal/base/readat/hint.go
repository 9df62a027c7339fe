// Package readat reads many keys at one revision, in batches and without a quorum. It serves the
// loops that read a key for each row of a scan, such as Find and Jobs.
//
// KV has no method for that, and cannot get one. An optional method would bypass an application's
// wrapper that embeds *replkv.DB. So a Reader calls GetMany, and puts a Hint into the context. The
// embedded store and package client obey the hint. Any other store or wrapper may ignore or drop
// it, because the Reader checks each item that it cannot be sure of.
package readat

import (
	"context"
	"sync/atomic"
)

// Hint tells a store that the caller of GetMany wants the items as they were at a revision.
type Hint struct {
	// Revision is the revision to read. The store need not confirm that it is up to date.
	Revision int64
	// QuorumAllowed permits a linearizable GetMany, if the store cannot read a batch otherwise.
	QuorumAllowed bool

	called any                     // the store that the Reader calls, which may be a wrapper
	taker  atomic.Pointer[takenBy] // the store that has answered the probe
	read   int                     // see Done
}

type takenBy struct{ store any }

type contextKey struct{}

// For returns the hint that applies to a GetMany of store, or nil. store must be a pointer.
//
// A call without keys is the Reader's probe. It binds the hint to store, so that the hint does not
// affect another store that a wrapper calls with the same context.
func For(ctx context.Context, store any, keys []string) *Hint {
	h, _ := ctx.Value(contextKey{}).(*Hint)
	if h == nil {
		return nil
	}
	if len(keys) == 0 {
		h.taker.CompareAndSwap(nil, &takenBy{store})
	}
	if taker := h.taker.Load(); taker == nil || taker.store != store {
		return nil
	}
	return h
}

// Exact reports whether no wrapper stands between the Reader and the store. The store may then
// read at the revision, stop after any key, and say so with Done.
//
// Otherwise it must read all keys from its newest state, once that includes the revision. A wrapper
// does not see the hint, and may cache the items as the current ones, or a missing key as absent.
func (h *Hint) Exact() bool {
	taker := h.taker.Load()
	return taker != nil && taker.store == h.called
}

// Done reports that the store has read the first n keys at the revision, and no others. It needs
// Exact.
func (h *Hint) Done(n int) { h.read = n }

// BatchBytes is the size of the values after which a batch ends.
const BatchBytes = 1 << 20
