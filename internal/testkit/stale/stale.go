// Package stale provides a store with stale reads, like an application's own wrapper.
package stale

import (
	"context"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// Lag is how far the stale store of Run is behind.
const Lag = 30 * time.Millisecond

// Run calls test in virtual time with the leader of a cluster, and with a wrapper that adds Local
// to the reads of a slow follower. It does so embedded, and through a client.
func Run(t *testing.T, test func(t *testing.T, leader, behind kv.Store)) {
	for _, name := range []string{"db", "client"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := replkvtest.NewCluster(t, 3)
				c.Lead(0)
				var follower kv.Store = c.DB(2)
				if name == "client" {
					follower = c.Client(2)
				}
				c.Delay(0, 2, Lag)
				test(t, c.DB(0), local{follower})
			})
		})
	}
}

type local struct{ kv.Store }

func (s local) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return s.Store.Get(ctx, key, append(slices.Clip(opts), kv.Local())...)
}

func (s local) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return s.Store.Scan(ctx, r, append(slices.Clip(opts), kv.Local())...)
}

func (s local) View(ctx context.Context, fn func(*kv.ReadTx) error, opts ...kv.ReadOption) error {
	return s.Store.View(ctx, fn, append(slices.Clip(opts), kv.Local())...)
}

func (s local) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	return s.Store.Revision(ctx, append(slices.Clip(opts), kv.Local())...)
}
