package wait

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestHangingFunctions checks that callers return while all workers hang, that the number of
// workers is limited, and that abandoned results are discarded. synctest checks that the workers
// end.
func TestHangingFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, release := NewPool(t.Context()), make(chan struct{})
		var started, discarded atomic.Int64
		for range maxWorkers + 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := Offload(ctx, t.Context(), p, func() (int64, error) {
				started.Add(1)
				<-release
				return 1, nil
			}, func(n int64) { discarded.Add(n) })
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("got %v, want a timeout", err)
			}
		}
		close(release)
		synctest.Wait()
		if started.Load() != maxWorkers || discarded.Load() != maxWorkers {
			t.Errorf("%d functions started and %d results were discarded, want %d", started.Load(), discarded.Load(), maxWorkers)
		}
		if n, err := Offload(t.Context(), t.Context(), p, func() (int, error) { return 7, nil }, nil); n != 7 || err != nil {
			t.Errorf("got %d, %v after the functions returned", n, err)
		}
		<-time.After(3 * idleTime)
		if n := len(p.workers); n > 0 {
			t.Errorf("%d idle workers remain", n)
		}
	})
}
