package wait

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestEndedCallStartsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		slots := make(Slots, 1)
		for range 50 {
			_, err := OffloadInSlot(ctx, t.Context(), nil, slots, func() (int, error) {
				t.Error("the function has run")
				return 0, nil
			}, nil)
			if !errors.Is(err, context.Canceled) || len(slots) > 0 {
				t.Fatalf("%d slots are taken: %v", len(slots), err)
			}
		}
	})
}

func TestLongCallsTakeTurnsUntilTheyEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewPool(t.Context())
		slots := make(Slots, 1)
		limit, cancel := context.WithTimeout(t.Context(), 24500*time.Millisecond)
		defer cancel()
		var steps, finished atomic.Int32
		tenSteps := func(proceed func() error) (int, error) {
			for range 10 {
				if err := proceed(); err != nil {
					return 0, err
				}
				steps.Add(1)
				time.Sleep(time.Second)
			}
			return 0, nil
		}
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				if _, err := OffloadLong(t.Context(), limit, pool, slots, tenSteps); err == nil {
					finished.Add(1)
				} else if !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		time.Sleep(time.Hour)
		if steps.Load() != 25 || finished.Load() != 2 || len(slots) > 0 {
			t.Errorf("%d steps have run, %d calls have finished, and %d slots are taken", steps.Load(), finished.Load(), len(slots))
		}
	})
}
