package kvimpl

import (
	"context"
	"iter"

	"github.com/replkv/replkv/internal/base/walk"
	"github.com/replkv/replkv/kv"
)

// This file connects package walk to a store, for the packages that import kv.

// NewKeyWalk returns a walk over the keys in r, without their values.
func NewKeyWalk(ctx context.Context, s kv.KV, r kv.Range) *walk.Walk[kv.Item, kv.Range, kv.Revision] {
	return &walk.Walk[kv.Item, kv.Range, kv.Revision]{
		Scan: func(r kv.Range, atLeast kv.Revision, at *kv.Revision, limit int) iter.Seq2[kv.Item, error] {
			return s.Scan(ctx, r, kv.KeysOnly(), kv.Limit(limit), kv.AtLeast(atLeast), kv.AtRevision(*at), kv.ReadAt(at))
		},
		Describe:  func(item kv.Item) (string, []byte, kv.Revision) { return item.Key, nil, item.CreateRevision },
		Compacted: kv.ErrCompacted,
		Rest:      r,
	}
}
