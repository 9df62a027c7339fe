package consensus

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestApplyWatch checks that an apply that takes too long stops the member, unless it is still
// reading rows or waiting for compactions that are making progress.
func TestApplyWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const deadline = 10 * time.Second
		var stalled atomic.Bool
		var looks, tables atomic.Int64
		begin := func() (*ApplyWatch, func() int) {
			var fails atomic.Int64
			w := NewApplyWatch(func() (int64, bool, int64) { return looks.Load(), stalled.Load(), tables.Load() }, func() { fails.Add(1) })
			w.Start(deadline)
			return w, func() int { return int(fails.Load()) }
		}
		pass := func(d time.Duration) { synctest.Wait(); time.Sleep(d); synctest.Wait() }

		w, fails := begin()
		pass(deadline - time.Millisecond)
		w.Stop()
		pass(2 * deadline)
		if fails() != 0 {
			t.Error("an apply that finished in time stopped the member")
		}

		_, fails = begin()
		tables.Add(1) // the apply is not waiting for compactions, so finished tables do not count as progress
		pass(deadline)
		if fails() != 1 {
			t.Errorf("an apply that hangs: stopped %d times", fails())
		}

		w, fails = begin()
		for range 5 {
			looks.Add(1)
			pass(deadline)
		}
		if fails() != 0 {
			t.Error("an apply that makes progress stopped the member")
		}
		w.Stop()

		stalled.Store(true)
		w, fails = begin()
		for range 5 {
			tables.Add(1)
			pass(deadline)
		}
		if fails() != 0 {
			t.Error("an apply that waits for compactions in progress stopped the member")
		}
		pass(deadline)
		if fails() != 1 {
			t.Errorf("compactions that hang: stopped %d times", fails())
		}
		w.Stop()
		pass(3 * deadline)
		if fails() != 1 {
			t.Errorf("failed %d times", fails())
		}
	})
}
