package kv

import "github.com/replkv/replkv/internal/base/readat"

// This file lets a loop in a transaction read its keys in batches. The loop announces the keys, and
// then calls Get for each. So an Update depends only on the keys that the loop has reached.

// newBatchReader returns a reader of s at a revision. See readat.Source for quorumAllowed.
func newBatchReader(s KV, rev Revision, quorumAllowed bool) *readat.Reader[Item] {
	root, _ := unwrap(s)
	return readat.NewReader(readat.Source[Item]{
		Store:         s,
		Root:          root,
		Revision:      int64(rev),
		QuorumAllowed: quorumAllowed,
		Describe:      func(item Item) (int64, int) { return int64(item.ModRevision), len(item.Value) },
	})
}

// readingAhead returns a view of the transaction for one loop, whose body may run other loops. The
// snapshot of an embedded store needs no batches.
func (t *ReadTx) readingAhead() *ReadTx {
	from, ok := t.from.(interface{ Remote() KV })
	if !ok || from.Remote() == nil {
		return t
	}
	view := *t
	view.ahead = newBatchReader(from.Remote(), t.Revision(), false)
	return &view
}

// expect announces the keys of the next Gets.
func (t *ReadTx) expect(keys []string) {
	if t.ahead == nil {
		return
	}
	stored := make([]string, len(keys))
	for i, key := range keys {
		stored[i] = t.prefix + key
	}
	t.ahead.Expect(stored)
}

// skip is for a Get that does not need the snapshot, because the transaction has written the key.
func (t *ReadTx) skip(key string) {
	if t.ahead != nil {
		t.ahead.Skip(t.prefix + key)
	}
}

// getStored returns the snapshot's item for a key that includes the prefix.
func (t *ReadTx) getStored(key string) (Item, error) {
	if t.ahead == nil {
		return t.from.Get(t.ctx, key)
	}
	switch item, known, err := t.ahead.Take(t.ctx, key); {
	case err != nil:
		return Item{}, err
	case !known:
		return t.from.Get(t.ctx, key)
	case item.Key == "":
		return Item{}, txError(ErrNotFound)
	default:
		return item, nil
	}
}
