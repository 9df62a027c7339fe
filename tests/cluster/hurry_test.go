package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// keepReading keeps the running members from being idle until stop is called.
func (c *Cluster) keepReading() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var readers sync.WaitGroup
	for _, i := range c.in.Up() {
		db := c.DB(i)
		readers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				db.Get(ctx, "first") // fails while there is no leader
			}
		})
	}
	return func() {
		cancel()
		readers.Wait()
	}
}

func TestReadersDoNotSlowTheSnapshotsOfARestore(t *testing.T) {
	sweep.Heavy(t)
	diskless(t, false, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
		c.setNoise(0, "noise/", (16<<20)/noiseBytes)
		c.archived()
		sent := make(chan replkv.SnapshotEvent, 100)
		configure := c.in.Config
		c.in.Config = func(i int, cfg *replkv.Config) {
			configure(i, cfg)
			cfg.Events.SnapshotSent = func(e replkv.SnapshotEvent) { sent <- e }
		}
		c.loseDisks(0, 1, 2)
		defer c.keepReading()()
		c.wait("two snapshots", func() bool { return len(sent) >= 2 })
		for range 2 {
			e := <-sent
			if limited := time.Duration(e.Bytes) * time.Second / (32 << 20); e.Err != nil || e.Duration > limited/2 {
				t.Errorf("sent %+v, want it to take at most half of %v", e, limited)
			}
		}
	})
}

func TestFirstComparisonIsFasterThanAScrub(t *testing.T) {
	sweep.Heavy(t)
	replicas(t, 3, func(t *testing.T, c *Cluster) {
		db := c.DB(c.Leader())
		w := replkv.NewBulkWriter(t.Context(), db)
		for i := range 80_000 {
			if err := w.Set(fmt.Sprint("k/", i), nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		c.setNoise(0, "noise/", (17<<20)/noiseBytes) // more than the trailing log
		hook.Inspect(db).Snapshot()
		c.wait("the log to be truncated", func() bool { return hook.Inspect(db).FirstIndex() > 1 })
		defer c.keepReading()()
		began := time.Now()
		added := c.DB(c.surge())
		first := time.Since(began)
		if added.Status().Comparison.Items < 80_000 {
			t.Fatalf("the replica is ready without a comparison, after %d snapshots", hook.Inspect(added).Installed())
		}
		began = time.Now()
		if err := added.Scrub(t.Context()); err != nil {
			t.Fatal(err)
		}
		if scrub := time.Since(began); first > scrub/2 {
			t.Errorf("the replica was ready after %v, want at most half of the %v of a scrub", first, scrub)
		}
	})
}
