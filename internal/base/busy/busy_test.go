package busy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

// latencyOf returns a scheduler whose turns take d for some time, and then no time.
func latencyOf(d, lasting time.Duration) *scheduler {
	end := time.Now().Add(lasting)
	return &scheduler{latency: func() time.Duration {
		if time.Now().After(end) {
			return 0
		}
		time.Sleep(d)
		return d
	}}
}

func TestGatherEndsAlthoughCallersKeepArriving(t *testing.T) {
	for _, latency := range []time.Duration{ms / 10, 5 * ms, 200 * ms} {
		synctest.Test(t, func(t *testing.T) {
			began, callers := time.Now(), 0
			latencyOf(latency, time.Minute).gather(func() int { callers++; return callers })
			if took := time.Since(began); took < gatherTime || took > gatherTime+latency {
				t.Errorf("with a latency of %v, it took %v", latency, took)
			}
			time.Sleep(time.Hour)
		})
	}
}

func TestOnlyTheFirstYieldOfAPeakWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := latencyOf(200*ms, time.Minute)
		s.yield()
		for range 59 {
			time.Sleep(time.Second)
			if began := time.Now(); s.yield() || time.Since(began) > 0 {
				t.Fatalf("it yielded for %v", time.Since(began))
			}
		}
		if time.Sleep(2 * time.Second); !s.yield() {
			t.Error("it does not yield after the peak")
		}
	})
}

func TestObserverEndsWithoutUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := latencyOf(200*ms, time.Hour)
		s.yield()
		if time.Sleep(time.Minute); s.peak.Load() != nil {
			t.Error("it still observes")
		}
	})
}

func TestAllowance(t *testing.T) {
	for latency, want := range map[time.Duration]time.Duration{0: 0, 9 * ms: 0, 10 * ms: 80 * ms, 300 * ms: 2400 * ms, time.Hour: 6000 * ms} {
		if got := allowance(latency, 6*time.Second); got != want {
			t.Errorf("a latency of %v allows %v, want %v", latency, got, want)
		}
	}
}

func TestMeterFollowsAPeak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMeter(time.Minute, 4*time.Second, latencyOf(500*ms, ms).latency)
		go m.Sample(t.Context(), 0)
		if time.Sleep(100 * ms); m.Latency() != 100*ms {
			t.Errorf("during the first long wait: %v", m.Latency())
		}
		for second, want := range []time.Duration{500 * ms, 500 * ms, 500 * ms, 500 * ms, 0} {
			time.Sleep(time.Second)
			if m.Sample(t.Context(), 0); m.Latency() != want {
				t.Errorf("after %d s: %v, want %v", second+1, m.Latency(), want)
			}
		}
	})
}

func TestTimeoutCoversAPeakThatBeginsLater(t *testing.T) {
	for latency, want := range map[time.Duration]time.Duration{0: time.Second, 250 * ms: 3 * time.Second, time.Hour: 7 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			m, began := NewMeter(6*time.Second, time.Hour, func() time.Duration { return latency }), time.Now()
			ctx, cancel := m.WithTimeout(t.Context(), time.Second, 1)
			defer cancel()
			m.Sample(ctx, 900*ms)
			if <-ctx.Done(); time.Since(began) != want || context.Cause(ctx) != context.DeadlineExceeded {
				t.Errorf("with a latency of %v: %v after %v", latency, context.Cause(ctx), time.Since(began))
			}
		})
	}
}
