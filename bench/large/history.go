package large

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/load"
)

// versions is how many times each key is written before the history is compacted.
const versions = 11

// history measures how long it takes to remove old versions, and how much this slows down
// concurrent Sets. With -size 100MB and values of 1000 bytes, it removes a million versions.
func history(o *options) error {
	c, err := openCluster(o, "history", 3, func(cfg *replkv.Config) { cfg.HistoryAge = -1 })
	if err != nil {
		return err
	}
	defer c.close()
	db := c.dbs[c.leader()]
	if err := load.Each(context.Background(), 512, o.keys()*versions, func(ctx context.Context, i int, rng *rand.Rand) error {
		_, err := db.Set(ctx, key(i%o.keys()), o.data.Value(rng))
		return err
	}); err != nil {
		return err
	}
	settle(c)
	before := db.Status().StateBytes
	l := setLoad(db, o)
	l.during(o.window / 3) // warm up
	without := l.during(o.window)
	began, rev := time.Now(), db.Status().Revision
	if err := db.Compact(context.Background(), rev); err != nil {
		return err
	}
	var with []sample
	for c.swept() < rev {
		with = append(with, l.during(windowLength)...)
	}
	took := time.Since(began)
	if err := l.end(); err != nil {
		return err
	}
	settle(c)
	result("history", "%d versions of %d bytes removed by all three in %.1f s; the leader's state: %d MB before, %d MB after",
		o.keys()*(versions-1), o.value, took.Seconds(), before/1e6, db.Status().StateBytes/1e6)
	result("history", "Set by %d callers: p50 %.1f ms and p99 %.1f ms before, %.1f and %.1f during the removal: p99 %.2fx", o.callers,
		ms(quantile(without, 50)), ms(quantile(without, 99)), ms(quantile(with, 50)), ms(quantile(with, 99)),
		float64(quantile(with, 99))/float64(quantile(without, 99)))
	return nil
}

// swept returns the revision up to which all members have removed the history.
func (c *cluster) swept() replkv.Revision {
	least := c.dbs[0].Status().SweptRevision
	for _, db := range c.dbs {
		least = min(least, db.Status().SweptRevision)
	}
	return least
}
