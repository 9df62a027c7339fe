package kv

import (
	"context"

	"github.com/replkv/replkv/internal/base/readat"
)

// This file lets a loop in a transaction read its keys in batches. The loop announces the keys, and
// then calls Get for each. So an Update depends only on the keys that the loop has reached.

// txLoop is a loop that has announced its keys.
type txLoop struct {
	readat.Loop
	ctx context.Context // for the Gets of those keys
}

// forLoop returns a view of the transaction for one loop, whose body may run other loops.
func (t *ReadTx) forLoop() *ReadTx {
	view := *t
	view.loop = nil
	return &view
}

// expect announces the keys of the next Gets. t must belong to one loop.
func (t *ReadTx) expect(keys []string) {
	if t.loop == nil {
		t.loop = new(txLoop)
		t.loop.ctx = t.loop.Context(t.ctx)
	}
	t.loop.Expect(keys)
}

// storeReadsAhead reports whether the latest Get of an announced key has arrived at a store that
// reads ahead. A member before v0.7.0 does not, nor does an application's own KV.
func (t *ReadTx) storeReadsAhead() bool { return t.loop != nil && t.loop.Accepted() }

// contextOfGet returns the context in which to get key from the snapshot.
func (t *ReadTx) contextOfGet(key string) context.Context {
	if t.loop != nil && t.loop.Reach(key) {
		return t.loop.ctx
	}
	return t.ctx
}
