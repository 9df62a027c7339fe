package store

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// allocated returns how many bytes the process allocates during fn. Unlike visited rows, they include the work
// inside Pebble. The test must not run in parallel with others.
func allocated(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// TestHeartbeatDoesNotAge writes one key every ten seconds and compacts the history, in a store whose memtable
// never fills up.
func TestHeartbeatDoesNotAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		l.fill(1000)
		halfHour := func() {
			for range 180 {
				l.one(setOp("heartbeat", "alive"))
				l.compact()
				time.Sleep(10 * time.Second)
			}
		}
		first := allocated(halfHour)
		halfHour()
		halfHour()
		if last := allocated(halfHour); last > 3*first/2 {
			t.Errorf("the first half hour allocated %d bytes, and the fourth %d", first, last)
		}
	})
}
