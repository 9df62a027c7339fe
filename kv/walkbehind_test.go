package kv_test

import (
	"context"
	"iter"
	"slices"
	"testing"

	"github.com/replkv/replkv/kv"
)

// scansBehind scans as a member does that stays at the revision at until the index "age" has a row.
type scansBehind struct {
	kv.KV
	at kv.Revision
}

func (s scansBehind) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	if rows, _ := s.Count(ctx, kv.Prefix("_index/users/rows/age/")); rows == 0 {
		opts = append(slices.Clip(opts), kv.AtRevision(s.at))
	}
	return s.KV.Scan(ctx, r, opts...)
}

func TestBuildGoesOnAfterAStaleBatch(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		behind := scansBehind{s, put(t, users(s), "a", user{})}
		put(t, users(s), "b", user{})
		must(t, users(behind, byAge).Build(t.Context()))
		wantProblems(t, users(s, byAge))
	})
}
