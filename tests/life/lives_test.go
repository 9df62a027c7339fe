package life

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/queue"
)

// life is a workload whose rate and live data stay constant, so that any growth is the store's.
type life struct {
	name    string
	members int
	every   time.Duration // the time between two steps
	// begin loads the first data. stop may be nil. When it returns, the last write is done.
	begin   func(w *world) (step func(i int), stop func())
	history time.Duration // Config.HistoryAge
}

// The slowest lives come first, so that none of them runs alone at the end.
var lives = []life{
	{name: "locks", members: 3, every: 10 * time.Second, begin: locks},
	{name: "jobs", members: 1, every: time.Minute, begin: jobs},
	{name: "documents", members: 1, every: 15 * time.Second, begin: documents},
	{name: "sessions", members: 1, every: 15 * time.Second, begin: sessions},
	{name: "series", members: 1, every: 15 * time.Second, begin: series},
	{name: "settings", members: 1, every: 10 * time.Second, begin: settings},
	{name: "crashes", members: 1, every: time.Minute, begin: crashes},
	{name: "failovers", members: 1, every: time.Minute, begin: failovers},
	{name: "endless", members: 1, every: 5 * time.Minute, begin: heartbeat, history: -1},
	{name: "commands", members: 1, every: 15 * time.Minute, begin: commands},
}

// numbered returns a function that makes keys in ascending order.
func numbered(prefix string) func(int) string {
	return func(i int) string { return fmt.Sprintf("%s/%09d", prefix, i) }
}

// settings has many keys that rarely change, and a heartbeat.
func settings(w *world) (func(int), func()) {
	const keys = 20_000
	key := numbered("setting")
	w.load(0, keys, key, 100)
	return func(i int) {
		w.set("heartbeat", 16)
		w.get(key(w.rand.IntN(keys)))
		if i%90 == 0 {
			w.set(key(w.rand.IntN(keys)), 100)
		}
	}, nil
}

// heartbeat has one key. With endless history, its data grows, but stays below a megabyte.
func heartbeat(w *world) (func(int), func()) {
	return func(int) { w.set("heartbeat", 300) }, nil
}

// commands opens the store only for one write at a time, and closes it at once or after two
// seconds.
func commands(w *world) (func(int), func()) {
	check(w.t, w.db.Close())
	return func(i int) {
		w.open()
		w.set("document", 200_000)
		time.Sleep(time.Duration(i/100%2) * 2 * time.Second)
		if s := w.db.Status(); s.Revision-s.CompactedRevision > 5 || s.StateBytes > stateAllowance {
			w.t.Fatalf("run %d finds %d bytes, and %d revisions of history", i, s.StateBytes, s.Revision-s.CompactedRevision)
		}
		check(w.t, w.db.Close())
	}, w.open
}

// crashes overwrites records that have moved into key order, and is killed once a day.
func crashes(w *world) (func(int), func()) {
	const records = 6000
	key := numbered("record")
	w.load(0, records, key, 1000)
	return func(i int) {
		for range 4 {
			w.set(key(w.rand.IntN(records)), 1000)
		}
		w.get(key(w.rand.IntN(records)))
		if i%(24*60) == 20 {
			w.crash()
		}
	}, nil
}

// failovers has a heartbeat. Once a day, thousands of slow watchers resume slightly behind.
func failovers(w *world) (func(int), func()) {
	const watchers, behind, maxHeap = 2000, 120, 50 << 20
	key := numbered("service")
	return func(i int) {
		if w.set("heartbeat", 16); i%(24*60) != 5 {
			return
		}
		from := w.db.Status().Revision
		for n := range behind {
			w.set(key(n), 500)
		}
		before := liveHeap()
		ctx, cancel := context.WithCancel(w.ctx)
		var wg sync.WaitGroup
		for range watchers {
			wg.Go(func() {
				for range w.db.Watch(ctx, replkv.Prefix("service/"), replkv.AfterRevision(from)) {
					time.Sleep(time.Second)
				}
			})
		}
		synctest.Wait()
		if grown := liveHeap() - before; grown > maxHeap {
			w.t.Errorf("%d watchers that resume take %d bytes", watchers, grown)
		}
		cancel()
		wg.Wait()
	}, nil
}

// sessions has web sessions under random keys. Most expire, some are extended first, and some are
// deleted.
func sessions(w *world) (func(int), func()) {
	const ttl = 5 * time.Minute
	var recent [8]string
	step := func(i int) {
		older := recent[i%len(recent)]
		key := fmt.Sprintf("session/%x", w.value(16))
		recent[i%len(recent)] = key
		w.set(key, 200+w.rand.IntN(600), replkv.TTL(ttl))
		if older == "" {
			return
		}
		w.get(older)
		switch i % 4 {
		case 0:
			w.set(older, 800, replkv.TTL(ttl))
		case 1:
			_, err := w.db.Delete(w.ctx, older)
			check(w.t, err)
		}
	}
	return step, func() {
		time.Sleep(ttl) // expiries are writes, too
		check(w.t, cluster.Poll(cluster.Timeout, func() bool { return w.db.Status().Leases == 0 }))
	}
}

// jobs has a queue whose workers mostly wait. Some jobs are delayed, deduplicated, or fail once.
func jobs(w *world) (func(int), func()) {
	type task struct {
		Payload []byte
		Flaky   bool
	}
	q := queue.Queue[task]{Store: w.db, Prefix: "jobs/"}
	var waiting atomic.Int64
	stop := background(w, func(ctx context.Context) error {
		return q.Work(ctx, 2, func(_ context.Context, job *queue.Job[task]) error {
			if job.Value.Flaky && job.Attempt == 1 {
				return errors.New("the first attempt fails")
			}
			waiting.Add(-1)
			return nil
		})
	})
	step := func(i int) {
		var opts []queue.Option
		switch i % 3 {
		case 1:
			opts = append(opts, queue.Delay(20*time.Second))
		case 2:
			opts = append(opts, queue.Dedup(fmt.Sprint(i), 2*time.Minute))
		}
		if n := waiting.Add(1); n > 1 {
			w.t.Fatalf("%d earlier jobs are not done", n-1)
		}
		_, err := q.Enqueue(w.ctx, task{Payload: w.value(300), Flaky: i%3 == 0}, opts...)
		check(w.t, err)
	}
	return step, stop
}

// documents overwrites values of 1 to 256 KiB, beside small records that stay for hours.
func documents(w *world) (func(int), func()) {
	const notes = 2000
	sizes := []int{256 << 10, 1 << 10, 256 << 10, 8 << 10, 256 << 10, 64 << 10}
	document, note := numbered("document"), numbered("note")
	w.load(0, notes, note, 100)
	return func(i int) {
		n := i % (2 * len(sizes))
		w.set(document(n), sizes[n%len(sizes)])
		w.get(document(n))
		w.set(note(w.rand.IntN(notes)), []int{100, 100, 2000}[i%3])
	}, nil
}

// series appends points, reads the newest, and deletes those that are older than six hours.
func series(w *world) (func(int), func()) {
	const perStep, kept = 10, 6 * 240 * 10
	key := numbered("point")
	w.load(0, kept, key, 64)
	return func(i int) {
		end := kept + (i+1)*perStep
		w.load(end-perStep, end, key, 64)
		if i%4 != 0 {
			return
		}
		_, err := w.db.DeleteRange(w.ctx, replkv.Between(key(0), key(end-kept)))
		check(w.t, err)
		for _, err := range w.db.Scan(w.ctx, replkv.Prefix("point/"), replkv.Reverse(), replkv.Limit(50)) {
			check(w.t, err)
		}
	}, nil
}

// locks has members that each hold one lock for good, take turns at another, and watch all of them.
// Watches and sessions also come and go.
func locks(w *world) (func(int), func()) {
	const ttl = 30 * time.Second
	var stops []func()
	var holders []*concurrency.Session
	watch := func(db *replkv.DB, seen *atomic.Int64) (stop func()) {
		return background(w, func(ctx context.Context) error {
			for _, err := range db.Watch(ctx, replkv.Prefix("lock/")) {
				if err != nil {
					return err
				}
				seen.Add(1)
			}
			return nil
		})
	}
	seen := make([]atomic.Int64, len(w.dbs))
	for i, db := range w.dbs {
		s, err := concurrency.NewSession(w.ctx, db, ttl)
		check(w.t, err)
		_, err = concurrency.NewMutex(s, fmt.Sprintf("lock/own%d", i)).Lock(w.ctx)
		check(w.t, err)
		holders, stops = append(holders, s), append(stops, watch(db, &seen[i]))
	}
	step := func(i int) {
		db := w.dbs[i%len(w.dbs)]
		defer watch(db, new(atomic.Int64))()
		s, err := concurrency.NewSession(w.ctx, db, ttl)
		check(w.t, err)
		check(w.t, concurrency.NewMutex(s, "lock/shared").Do(w.ctx, func(context.Context, concurrency.Token) error {
			time.Sleep(time.Second)
			return nil
		}))
		check(w.t, s.Close(w.ctx))
	}
	return step, func() {
		for i, s := range holders {
			stops[i]()
			check(w.t, s.Err())
			check(w.t, s.Close(w.ctx))
			if seen[i].Load() == 0 {
				w.t.Errorf("the watch on member %d has seen no change", i)
			}
		}
	}
}

// background runs fn until stop is called or the test ends. The test fails if fn returns earlier.
func background(w *world, fn func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(w.ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := fn(ctx); ctx.Err() == nil {
			w.t.Errorf("background work has ended early: %v", err)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
