package readat

import (
	"context"
	"errors"
)

// Source is a store at one revision. Item is kv.Item, which this package cannot import.
type Source[Item any] struct {
	Store interface {
		GetMany(ctx context.Context, keys ...string) (map[string]Item, error)
	}
	// Root is Store without the views of kv.Sub around it, which keep nothing that they read.
	Root     any
	Revision int64
	// QuorumAllowed permits linearizable reads, for a store that does not obey the hint.
	QuorumAllowed bool
	// Describe returns an item's ModRevision, and the size of its value.
	Describe func(Item) (modRevision int64, size int)
}

// Reader reads ahead of a loop. The loop announces its next keys with Expect, and calls Take for
// each. A Reader holds one batch at a time, and is not safe for concurrent use.
type Reader[Item any] struct {
	from Source[Item]
	hint *Hint // nil before the first batch

	keys    []string        // expected, and not yet taken
	fetched int             // how many of them the current batch covers
	items   map[string]Item // the current batch
	exact   bool            // the batch was read at the revision, so a missing key is absent
	next    int             // the size of the next batch through a wrapper
}

// Through a wrapper, the store cannot end a batch early. So the batches follow the size of the
// values, between these limits.
const (
	firstBatch = 24
	maxBatch   = 64
)

// NewReader returns a Reader that has made no call yet.
func NewReader[Item any](from Source[Item]) *Reader[Item] {
	return &Reader[Item]{from: from, next: firstBatch}
}

// Expect replaces the keys that Take will be asked for, in that order.
func (r *Reader[Item]) Expect(keys []string) {
	r.keys = keys
	r.fetched = 0
	r.items = nil
}

// Take returns the item that key had at the revision, or the zero Item if it had none. The item
// belongs to the caller. If known is false and there is no error, the caller must read the key
// itself. That is so for any key but the next expected one.
func (r *Reader[Item]) Take(ctx context.Context, key string) (item Item, known bool, err error) {
	if len(r.keys) == 0 || r.keys[0] != key {
		return item, false, nil
	}
	if r.fetched == 0 {
		if err := r.fetch(ctx); err != nil {
			return item, false, err
		}
	}
	item, found := r.items[key]
	r.Skip(key)
	if !found {
		return item, r.exact, nil
	}
	var taken Item
	r.items[key] = taken // if the key comes again, its caller needs a copy of its own
	// An item that has not changed since the revision is also the item at the revision.
	modified, _ := r.from.Describe(item)
	return item, 0 < modified && modified <= r.from.Revision, nil
}

// Skip passes over key if it is the next expected one.
func (r *Reader[Item]) Skip(key string) {
	if len(r.keys) > 0 && r.keys[0] == key {
		r.keys = r.keys[1:]
		r.fetched = max(r.fetched-1, 0)
	}
}

// fetch reads the next batch. It leaves the keys to the caller if they cannot be read together.
// The caller's own read then reports an error at the key that causes it, such as a refused one.
// Only a timeout is returned, because the caller would wait just as long again.
func (r *Reader[Item]) fetch(ctx context.Context) error {
	r.items = nil
	r.exact = false
	r.fetched = len(r.keys)
	if len(r.keys) < 2 {
		return nil
	}
	if r.hint == nil {
		r.probe(ctx)
	}
	obeyed := r.hint.taker.Load() != nil
	if !obeyed && !r.from.QuorumAllowed {
		return nil
	}
	keys := r.keys
	if obeyed && !r.hint.Exact() {
		keys = keys[:min(len(keys), r.next)]
	}
	r.hint.read = 0
	items, err := r.from.Store.GetMany(context.WithValue(ctx, contextKey{}, r.hint), keys...)
	if errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if err != nil {
		return nil
	}
	r.items = items
	r.fetched = len(keys)
	if r.hint.read > 0 {
		r.exact = true
		r.fetched = r.hint.read
	}
	r.resize()
	return nil
}

// probe finds out whether the hint reaches a store that obeys it. A GetMany without keys waits for
// nothing. If it fails, the hint has no taker, or the next call fails too.
func (r *Reader[Item]) probe(ctx context.Context) {
	r.hint = &Hint{Revision: r.from.Revision, QuorumAllowed: r.from.QuorumAllowed, called: r.from.Root}
	_, _ = r.from.Store.GetMany(context.WithValue(ctx, contextKey{}, r.hint))
}

// resize makes the next batch fit into BatchBytes, if its values are like those of the current one.
func (r *Reader[Item]) resize() {
	total := 1
	for _, item := range r.items {
		_, size := r.from.Describe(item)
		total += size
	}
	r.next = min(max(r.fetched*BatchBytes/total, 2), maxBatch)
}
