package single

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/replkv/replkv/bench/load"
)

// This file has the rows in which several callers read at the same time.

// Callers is how many goroutines read in those rows. A Store that has a pool of connections must
// keep that many open.
const Callers = 8

// A readOp makes call number i of a row, and reports errors to t.
type readOp func(t *trial, i int)

func scanOf(n int) readOp { return func(t *trial, i int) { t.scan(n)(i) } }

// together runs fn for each caller, and waits for all of them. Each caller has its own trial, so
// that checking a result needs no lock.
func (t *trial) together(fn func(own *trial, caller int)) {
	var trials [Callers]trial
	var all sync.WaitGroup
	for caller := range trials {
		trials[caller] = trial{order: t.order, store: t.store, err: t.err}
		all.Go(func() { fn(&trials[caller], caller) })
	}
	all.Wait()
	for _, own := range trials {
		t.fail(own.err)
	}
}

// repeatTogether is like repeat, but divides the calls among the callers. No call is made twice.
func (t *trial) repeatTogether(row string, calls int, op readOp) {
	var made [Callers]int
	before, began := load.Spent(), time.Now()
	t.together(func(own *trial, caller int) {
		n := 0
		for i := caller; i < calls && own.err == nil && own.hasTime(n, began); i += Callers {
			op(own, i)
			n++
		}
		made[caller] = n
	})
	spent := load.Spent().Since(before).CPU
	total := 0
	for _, n := range made {
		total += n
	}
	row = fmt.Sprintf("%s, %d callers", row, Callers)
	t.results = append(t.results, result{row, spent.Seconds() * 1e6 / float64(total)})
}

// cachedTogether is like cached. Each caller first makes all of the different calls, because a
// store may have a cache for each connection. During the measurement, too, each caller cycles
// through all of them, and the callers begin at different places.
func (t *trial) cachedTogether(row string, different int, op readOp) {
	t.together(func(own *trial, _ int) {
		for i := range different {
			op(own, i)
		}
	})
	t.repeatTogether(row, math.MaxInt32, func(own *trial, i int) {
		caller, n := i%Callers, i/Callers
		op(own, (caller*different/Callers+n)%different)
	})
}

// readTogether repeats the rows of read with several callers, except for the scan of all keys.
func (t *trial) readTogether() {
	t.with(func() {
		t.get(0)
		t.repeatTogether("Get, cold", t.Keys/50, (*trial).get)
	})
	t.with(func() {
		t.get(0)
		t.repeatTogether("Scan of 100, cold", t.Keys/1000, scanOf(100))
	})
	t.with(func() {
		t.cachedTogether("Get, in memory", 10_000, (*trial).get)
		t.cachedTogether("Get of a missing key", 10_000, (*trial).getMissing)
		t.cachedTogether("View with 10 Gets", 1000, (*trial).view)
		t.cachedTogether("Scan of 10", 200, scanOf(10))
		t.cachedTogether("Scan of 100", 200, scanOf(100))
	})
}
