package large

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/metrics"
	"strings"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/load"
)

// memory measures the resident memory of members that hold a lot of data, while they are serving
// Sets, linearizable Gets, and Scans.
func memory(o *options) error {
	c, err := openCluster(o, "memory", o.members, nil)
	if err != nil {
		return err
	}
	defer c.close()
	w := watchRSS()
	if err := fill(c.lead(), o); err != nil {
		return err
	}
	w.report("memory", fmt.Sprintf("%d members, filling %.1f GB each", o.members, float64(o.size)/1e9))
	db := c.lead()
	for _, kind := range []string{"Set", "Get", "Scan", "all three"} {
		w.reset()
		m := load.Run(load.Spec{Callers: o.callers, Duration: o.window, Op: func(_ context.Context, c *load.Caller) error {
			if kind == "all three" {
				return one(db, []string{"Set", "Get", "Scan"}[c.Rand.IntN(3)], c.Rand, o)
			}
			return one(db, kind, c.Rand, o)
		}})
		if m.Errors > 0 {
			return fmt.Errorf("%s: %d calls failed: %s", kind, m.Errors, m.FirstError)
		}
		w.report("memory", fmt.Sprintf("%s by %d callers, %.0f/s", kind, o.callers, m.OpsPerSecond))
	}
	w.end()
	return nil
}

// one executes one operation. A Scan reads 100 keys.
func one(db *replkv.DB, kind string, rng *rand.Rand, o *options) error {
	ctx, k := context.Background(), key(rng.IntN(o.keys()))
	switch kind {
	case "Set":
		_, err := db.Set(ctx, k, o.data.Value(rng))
		return err
	case "Get":
		_, err := db.Get(ctx, k)
		return err
	}
	n := 0
	for _, err := range db.Scan(ctx, replkv.From(k), replkv.Limit(100)) {
		if err != nil {
			return err
		}
		n++
	}
	if n == 0 {
		return errors.New("a scan found nothing")
	}
	return nil
}

// rssWatch samples the memory usage of this process.
type rssWatch struct {
	peak, heap atomic.Int64
	stop, done chan struct{}
}

func watchRSS() *rssWatch {
	w := &rssWatch{stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(w.done)
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				w.peak.Store(max(w.peak.Load(), rss()))
				w.heap.Store(max(w.heap.Load(), goMemory()))
			case <-w.stop:
				return
			}
		}
	}()
	return w
}

func (w *rssWatch) reset() { w.peak.Store(0); w.heap.Store(0) }

func (w *rssWatch) report(scenario, what string) {
	result(scenario, "%s: peak RSS %d MB, of which Go has at most %d MB, including the load generator", what, w.peak.Load()/1e6, w.heap.Load()/1e6)
}

func (w *rssWatch) end() { close(w.stop); <-w.done }

// rss returns the resident memory, as reported by the kernel.
func rss() int64 {
	b, _ := os.ReadFile("/proc/self/statm")
	var size, resident int64
	fmt.Fscan(strings.NewReader(string(b)), &size, &resident)
	return resident * int64(os.Getpagesize())
}

// goMemory returns how much memory Go's runtime has obtained from the system and not yet returned.
// If cgo is enabled, this does not include Pebble's memtables and block cache.
func goMemory() int64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64())
}
