package single

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/replkv/replkv/bench/load"
)

// This file runs in a store's process.

const argument = "single"

// A phase is the work of one process.
type phase string

const (
	loading phase = "load"
	empty   phase = "empty"
	reading phase = "read"
	sharing phase = "read with several callers"
	writing phase = "write"
	using   phase = "use"
)

// An order tells a process what to do.
type order struct {
	Phase   phase
	Dir     string
	Keys    int
	RowTime time.Duration
}

// A result is one row of one round.
type result struct {
	Row   string
	Value float64
}

// Requested reports whether the group has started this process.
func Requested() bool { return len(os.Args) == 3 && os.Args[1] == argument }

// Serve is the main function of a system's binary if Requested is true. It prints its results as
// JSON.
func Serve(open Open) {
	var o order
	var results []result
	err := json.Unmarshal([]byte(os.Args[2]), &o)
	if err == nil {
		results, err = o.run(open)
	}
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(results)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// A trial carries out an order. After an error, it measures nothing more.
type trial struct {
	order
	opener  Open
	store   Store
	results []result
	err     error
}

func (o order) run(open Open) ([]result, error) {
	t := &trial{order: o, opener: open, err: os.MkdirAll(o.Dir, 0o700)}
	switch o.Phase {
	case loading:
		t.load()
	case empty:
		t.useEmpty()
		t.with(func() { t.fail(t.store.Set(keyOf(0), recordOf(0))) })
		t.start("Open and first Get, empty: ms")
	case reading:
		t.read()
	case sharing:
		t.readTogether()
	case using:
		t.use()
	case writing:
		t.with(func() {
			t.fail(t.store.Set(keyOf(0), recordOf(0)))
			t.repeat("Set, 1 caller", t.Keys, func(i int) { t.fail(t.store.Set(keyOf(t.scattered(i)), recordOf(t.scattered(i)))) })
		})
	}
	return t.results, t.err
}

func (t *trial) fail(err error) { t.err = cmp.Or(t.err, err) }

// with runs fn while the store is open.
func (t *trial) with(fn func()) {
	if t.err != nil {
		return
	}
	if t.store, t.err = t.opener(t.Dir); t.err == nil {
		fn()
		t.fail(t.store.Close())
	}
}

// scattered permutes the numbers of the keys. The factor is a prime.
func (t *trial) scattered(i int) int { return int(uint64(i) * 2_147_483_647 % uint64(t.Keys)) }

func (t *trial) check(key string, value []byte) {
	if !belongs(key, value) {
		t.fail(fmt.Errorf("%s has the value %q", key, value))
	}
}

func (t *trial) get(i int) {
	key := keyOf(t.scattered(i))
	value, err := t.store.Get(key)
	t.fail(err)
	t.check(key, value)
}

func (t *trial) getMissing(i int) {
	value, err := t.store.Get(keyOf(t.scattered(i)) + "?")
	t.fail(err)
	if value != nil {
		t.fail(errors.New("a missing key has a value"))
	}
}

func (t *trial) view(i int) {
	var keys [10]string
	for k := range keys {
		keys[k] = keyOf(t.scattered(len(keys)*i + k))
	}
	t.fail(t.store.View(keys[:], t.check))
}

// scan returns a function that reads n keys.
func (t *trial) scan(n int) func(int) {
	return func(i int) {
		seen := 0
		t.fail(t.store.Scan(keyOf(t.scattered(i)%(t.Keys-n+1)), n, func(key string, value []byte) { t.check(key, value); seen++ }))
		if seen != n {
			t.fail(fmt.Errorf("a scan has found %d keys, want %d", seen, n))
		}
	}
}

// hasTime reports whether a caller that has made n calls of a row may make another. It rarely reads
// the clock, which would add to the cost of a call.
func (t *trial) hasTime(n int, began time.Time) bool {
	return n%64 != 1 || time.Since(began) < t.RowTime
}

// repeat calls op at most calls times, until the time for a row is over. It records the
// microseconds of CPU time for a call.
func (t *trial) repeat(row string, calls int, op func(i int)) {
	before := load.Spent()
	began := time.Now()
	n := 0
	for ; n < calls && t.err == nil && t.hasTime(n, began); n++ {
		op(n)
	}
	t.results = append(t.results, result{row, load.Spent().Since(before).CPU.Seconds() * 1e6 / float64(n)})
}

// cached is like repeat, for a number of different calls that have been made before.
func (t *trial) cached(row string, different int, op func(i int)) {
	for i := range different {
		op(i)
	}
	t.repeat(row, 1<<30, func(i int) { op(i % different) })
}

// start records the wall time of Open and the first Get.
func (t *trial) start(row string) {
	began := time.Now()
	t.with(func() {
		t.get(0)
		t.results = append(t.results, result{row, time.Since(began).Seconds() * 1e3})
	})
}

func (t *trial) read() {
	t.start("Open and first Get, full: ms")
	t.with(func() { t.get(0); t.repeat("Get, cold", t.Keys/50, t.get) })
	t.with(func() { t.get(0); t.repeat("Scan of 100, cold", t.Keys/1000, t.scan(100)) })
	t.with(func() {
		t.cached("Get, in memory", 10_000, t.get)
		t.cached("Get of a missing key", 10_000, t.getMissing)
		t.cached("View with 10 Gets", 1000, t.view)
		t.cached("Scan of 10", 200, t.scan(10))
		t.cached("Scan of 100", 200, t.scan(100))
		t.cached("Scan of all, per key", 1, t.scan(t.Keys))
		t.results[len(t.results)-1].Value /= float64(t.Keys)
	})
}

func (t *trial) load() {
	live, onDisk := 0, int64(0)
	t.with(func() {
		t.fail(t.store.Load(func(yield func(string, []byte) bool) {
			for i := range t.Keys {
				key, value := keyOf(t.scattered(i)), recordOf(t.scattered(i))
				if live += len(key) + len(value); !yield(key, value) {
					return
				}
			}
		}))
		for busy := true; busy && t.err == nil; { // until the background work has ended
			before := load.Spent()
			time.Sleep(t.RowTime * 3)
			busy = load.Spent().Since(before).CPU > max(t.RowTime/20, 10*time.Millisecond)
		}
	})
	t.fail(filepath.WalkDir(t.Dir, func(name string, _ fs.DirEntry, err error) error {
		var info syscall.Stat_t
		err = cmp.Or(err, syscall.Stat(name, &info))
		onDisk += info.Blocks * 512 // includes space that is only reserved
		return err
	}))
	t.results = append(t.results, result{"bytes on disk for a live byte, closed", float64(onDisk) / float64(live)})
}
