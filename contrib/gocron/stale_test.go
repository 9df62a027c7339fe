package replkvgocron_test

import (
	"context"
	"testing"
	"time"

	replkvgocron "github.com/replkv/replkv/contrib/gocron"
	"github.com/replkv/replkv/internal/testkit/stale"
	"github.com/replkv/replkv/kv"
)

func TestStaleReadsLoseNoTick(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		const interval = stale.Lag / 10
		for i, store := range []kv.Store{leader, lateGets{leader, behind}} {
			lock, err := replkvgocron.NewLocker(store, interval).Lock(t.Context(), "job")
			if err == nil {
				err = lock.Unlock(t.Context())
			}
			if err != nil {
				t.Fatalf("tick %d: %v", i, err)
			}
			time.Sleep(5 * interval)
		}
	})
}

// lateGets keeps the other calls fast, because their duration counts against the interval.
type lateGets struct {
	kv.Store
	behind kv.Store
}

func (s lateGets) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return s.behind.Get(ctx, key, opts...)
}
