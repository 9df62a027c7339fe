package shape

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/bench/load"
)

func once([]byte) bool { return false }

// catchup lets -callers watches of narrow prefixes resume at the same time. Each finds its only
// event behind -keys unrelated changes.
func catchup(r *run) {
	const prefixes = 1000
	prefix := func(i int) string { return fmt.Sprintf("w/%d/", i%prefixes) }
	before := r.revision()
	r.fill(r.keys, func(i int) string { return uuid(i % 10_000) })
	r.fill(prefixes, func(i int) string { return prefix(i) + "x" })
	r.sleep(r.duration) // the work that the writes have left must not count
	var first load.Measure
	for i, c := range r.crowds() {
		m := r.timed(1, func() {
			r.each(c.callers, c.callers, func(ctx context.Context, i int, _ *rand.Rand) error {
				return c.at(i).Watch(ctx, prefix(i), before, once)
			})
		})
		if i == 0 {
			first = m
		}
		r.report(c.label, m, against("first", m, first))
	}
}

// watches lets 64 callers set -keys keys: without watches, with a watch of a prefix for each key,
// and while up to 200 other watches begin and end each second.
func watches(r *run) {
	var delays latencies
	var sent, received atomic.Int64
	start := time.Now()
	measure := func(what string) load.Measure {
		return r.loop(what, 64, func(ctx context.Context, me *load.Caller) error {
			sent.Add(1)
			value := slices.Clone(r.data.Value(me.Rand))
			binary.BigEndian.PutUint64(value, uint64(time.Since(start)))
			return r.leader.Set(ctx, uuid(me.Rand.IntN(r.keys)), value)
		})
	}
	delivered := func() string {
		for end := time.Now().Add(time.Minute); received.Load() < sent.Load() && r.sleep(time.Millisecond); {
			if time.Now().After(end) {
				r.fail(fmt.Errorf("%d of %d events have arrived", received.Load(), sent.Load()))
			}
		}
		return delays.take("event")
	}
	none := measure("none")
	r.report("none", none)

	rev := r.revision()
	for i := range r.keys {
		begun := false
		r.background.Go(func() {
			r.check(r.leader.Watch(r.ctx, uuid(i), rev, func(value []byte) bool {
				if begun {
					delays.since(start.Add(time.Duration(binary.BigEndian.Uint64(value))))
				}
				begun = true
				received.Add(1)
				return true
			}))
		})
	}
	sent.Store(int64(r.keys))
	r.fill(r.keys, uuid) // the first event shows that a watch has begun
	delivered()
	steady := measure("steady")
	r.report("steady", steady, against("none", steady, none), delivered())

	var short atomic.Int64
	stop := load.Start(r.ctx, 1, func(ctx context.Context, _ *load.Caller) error {
		r.sleep(5 * time.Millisecond)
		r.background.Go(func() {
			key, rev := fmt.Sprintf("short/%d/", short.Add(1)), r.revision()
			r.background.Go(func() {
				r.sleep(20 * time.Millisecond)
				r.check(r.leader.Set(ctx, key, nil))
			})
			r.check(r.leader.Watch(ctx, key, rev, once))
		})
		return nil
	})
	churn := measure("churn")
	stop()
	r.report("churn", churn, against("steady", churn, steady), delivered())
}
