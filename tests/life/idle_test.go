package life

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// A store without peers has no leader or member to poll. Polls allocate, and unlike CPU time,
// allocations can be counted exactly.
func TestIdleStoreRarelyWakes(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		replkvtest.Open(t)
		if d := time.Since(began); d >= time.Second/2 {
			t.Errorf("the store took %v to become ready, so it waited for an election timeout", d)
		}
		time.Sleep(time.Minute)
		const seconds = 300
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		time.Sleep(seconds * time.Second)
		runtime.ReadMemStats(&after)
		n := (after.Mallocs - before.Mallocs) / seconds
		t.Logf("%d allocations per second", n)
		if n > 50 {
			t.Error("an idle store allocates more than 50 times per second")
		}
	})
}
