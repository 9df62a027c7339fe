package kv

import (
	"context"
	"iter"

	"github.com/replkv/replkv/internal/base/walk"
)

type itemWalk = walk.Walk[Item, Range, Revision]

// newWalk returns a walk over r, which leaves out the keys that are created after it has begun.
func newWalk(ctx context.Context, s KV, r Range, opts ...ScanOption) *itemWalk {
	return &itemWalk{
		Scan: func(r Range, at *Revision, limit int) iter.Seq2[Item, error] {
			// AtLeast would be refused if s adds Local or MaxStaleness.
			return s.Scan(ctx, r, append([]ScanOption{Limit(limit), AtRevision(*at), ReadAt(at)}, opts...)...)
		},
		Describe:  func(item Item) (string, []byte, Revision) { return item.Key, item.Value, item.CreateRevision },
		Compacted: ErrCompacted,
		Rest:      r,
		Bytes:     fetchBytes,
	}
}

// freshRevision returns the current revision, even if s adds Local or MaxStaleness to its reads.
func freshRevision(ctx context.Context, s KV) (Revision, error) {
	return s.Update(ctx, func(*Tx) error { return nil })
}

// batchKeys is the size of the batches of inBatches.
const batchKeys = 250

// fromNow makes inBatches begin at the current revision.
const fromNow Revision = 0

// inBatches calls do for the keys in r that have existed since the revision began. It divides a batch that the store refuses.
func inBatches(ctx context.Context, s KV, r Range, began Revision, do func(keys []string) error) error {
	w := newWalk(ctx, s, r, KeysOnly())
	w.Began = began
	return w.Each(batchKeys, func(items []Item) error { return walk.Divide(keysOf(items), blamesWrites, do) })
}

func keysOf(items []Item) []string {
	keys := make([]string, len(items))
	for i, item := range items {
		keys[i] = item.Key
	}
	return keys
}
