package replicas

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/kv"
)

const (
	minRate   = 1000 // acknowledged writes a second, on average over a rollout
	aimedRate = 1200
	writers   = 64
)

// flood writes new keys at a steady rate, and catches up after an election. finish ends it, and
// looks for each acknowledged key.
func (a *app) flood() (finish func()) {
	ctx, cancel := context.WithCancel(a.t.Context())
	began, prefix := time.Now(), fmt.Sprintf("flood/%d/", a.started)
	var begun, done atomic.Int64
	var acknowledged sync.Map
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for ctx.Err() == nil {
				n := begun.Add(1)
				wait.Pause(ctx, nil, time.Until(began.Add(time.Duration(n)*time.Second/aimedRate)))
				key := fmt.Sprint(prefix, n)
				if rev, err := a.serves(w).client.Set(ctx, key, nil); err == nil {
					acknowledged.Store(key, rev)
					done.Add(1)
				}
			}
		})
	}
	return func() {
		a.t.Helper()
		var rate float64
		err := cluster.Poll(timeout, func() bool {
			rate = float64(done.Load()) / time.Since(began).Seconds()
			return rate >= minRate
		})
		cancel()
		wg.Wait()
		a.t.Logf("the rollout took %v, at %.0f writes a second", time.Since(began).Round(100*time.Millisecond), rate)
		if err != nil {
			a.t.Fatalf("want at least %d writes a second", minRate)
		}
		for item, err := range a.serves(0).client.Scan(a.t.Context(), kv.Prefix(prefix)) {
			a.check(err)
			acknowledged.CompareAndDelete(item.Key, item.ModRevision)
		}
		for key, rev := range acknowledged.Range {
			a.t.Fatalf("%s was acknowledged at revision %d, but is missing", key, rev)
		}
	}
}
