package fulldisk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

func (w *world) wantKeys(prefix string, want int) {
	w.Helper()
	n, err := w.db().Count(w.Context(), replkv.Prefix(prefix))
	w.must("Count", err)
	if int(n) != want {
		w.Fatalf("%d keys begin with %q, want %d", n, prefix, want)
	}
}

// holdKey writes a key with a TTL, and keeps it alive until stop is called.
func (w *world) holdKey(db *replkv.DB, key string, ttl time.Duration) (stop func()) {
	_, err := db.Set(w.Context(), key, nil, replkv.TTL(ttl))
	w.must("Set", err)
	item, err := db.Get(w.Context(), key)
	w.must("Get", err)
	ctx, cancel := context.WithCancel(w.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := db.KeepAlive(ctx, item.Lease); !errors.Is(err, context.Canceled) {
			w.Errorf("KeepAlive of %s: %v", key, err)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// TestKeyOutlastsKeepAlivesThatWait has disks with space for deletions. Only those with 12 MiB also
// have space for keep-alives.
func TestKeyOutlastsKeepAlivesThatWait(t *testing.T) {
	sweep.Heavy(t)
	for _, members := range []int{1, 3} {
		for _, free := range []int64{12 * mib, 2 * mib} {
			t.Run(fmt.Sprintf("%d members with %d MiB", members, free/mib), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					const ttl = 70 * time.Second
					w := newWorld(t, 0, setting{members: members, total: 64 * mib, free: 64 * mib})
					db := w.single
					if members > 1 {
						db = w.cluster.DB((w.leader() + 1) % members)
					}
					stopFirst := w.holdKey(db, "held/first", ttl)
					defer stopFirst()
					stopSecond := w.holdKey(db, "held/second", ttl)
					defer stopSecond()
					_, err := db.Set(w.Context(), "abandoned", nil, replkv.TTL(2*time.Minute)) // behind them in the same class
					w.must("Set", err)
					for i := range members {
						w.leave(i, free)
					}
					w.sleep(2 * time.Minute)
					w.wantKeys("abandoned", 0)
					w.wantKeys("held/", 2)

					stopFirst()
					w.sleep(ttl + time.Second)
					w.wantKeys("held/first", 0)

					for i := range members {
						w.enlarge(i)
					}
					w.sleep(20 * time.Second)
					stopSecond()
					w.sleep(ttl / 2)
					w.wantKeys("held/second", 1)
					w.sleep(ttl/2 + time.Second)
					w.wantKeys("held/", 0)
				})
			})
		}
	}
}
