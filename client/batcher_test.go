package client

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestDistantGetsDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const gets, gap, trip = 5000, 200 * time.Microsecond, 20 * time.Millisecond
		c := intercepted(t, func(context.Context, any) { time.Sleep(trip) })
		if _, err := c.Set(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		var total atomic.Int64
		var wg sync.WaitGroup
		for range gets {
			time.Sleep(gap)
			wg.Go(func() {
				began := time.Now()
				if _, err := c.Get(t.Context(), "k"); err != nil {
					t.Error(err)
				}
				total.Add(int64(time.Since(began)))
			})
		}
		wg.Wait()
		trips := float64(total.Load()) / float64(gets*trip)
		t.Logf("a Get takes %.2f round trips", trips)
		if trips > 1.1 {
			t.Error("want at most 1.1")
		}
	})
}
