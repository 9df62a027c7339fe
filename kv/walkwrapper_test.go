package kv_test

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// relaxedScans adds an option to each Scan, as an application does that prefers reads without the
// leader.
type relaxedScans struct {
	kv.Store
	option kv.ScanOption
}

func (s relaxedScans) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return s.Store.Scan(ctx, r, append([]kv.ScanOption{s.option}, opts...)...)
}

func TestWalksThroughAWrapperThatRelaxesScans(t *testing.T) {
	for name, option := range map[string]kv.ScanOption{"Local": kv.Local(), "MaxStaleness": kv.MaxStaleness(time.Second)} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, s kv.KV) {
				ctx := t.Context()
				wrapped := relaxedScans{s.(kv.Store), option}
				jobs := queue.Queue[int]{Store: wrapped, Prefix: "jobs/"}
				must(t, errOnly(jobs.Enqueue(ctx, 1)))
				if n, err := jobs.Purge(ctx, queue.Ready); n != 1 || err != nil {
					t.Errorf("Purge has deleted %d jobs: %v", n, err)
				}
				put(t, users(s), "0", user{})
				must(t, users(wrapped, byAge).Build(ctx))
				wantProblems(t, users(wrapped, byAge))
				must(t, errOnly(kv.ClearRange(ctx, wrapped, kv.All())))
				if left := contents(t, s); len(left) > 0 {
					t.Errorf("ClearRange has left %q", left)
				}
			})
		})
	}
}
