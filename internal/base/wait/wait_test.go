package wait

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

func TestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cause := errors.New("ended")
		wake := make(chan struct{}, 1)
		began := time.Now()
		ctx, cancel := context.WithTimeoutCause(t.Context(), 3*time.Second, cause)
		defer cancel()
		Wake(wake)
		for _, want := range []struct {
			at  time.Duration
			err error
		}{{0, nil}, {2 * time.Second, nil}, {3 * time.Second, cause}} {
			if err := Pause(ctx, wake, 2*time.Second); err != want.err || time.Since(began) != want.at {
				t.Errorf("got %v after %v, want %v", err, time.Since(began), want)
			}
		}
	})
}

// slowOp makes progress until a given time.
type slowOp struct {
	began    time.Time
	progress time.Duration
	overdue  []time.Duration
}

func (o *slowOp) Progressed() bool { return time.Since(o.began) <= o.progress }
func (o *slowOp) Overdue()         { o.overdue = append(o.overdue, time.Since(o.began)) }

func TestWatchdog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const deadline = 10 * time.Second
		var w Watchdog
		for _, c := range []struct {
			name            string
			takes, progress time.Duration
			overdue         []time.Duration
		}{
			{"in time", deadline - 1, 0, nil},
			{"hangs", 5 * deadline, 0, []time.Duration{deadline}},
			{"makes progress", 5 * deadline, 5 * deadline, nil},
			{"hangs after progress", 5 * deadline, 2 * deadline, []time.Duration{3 * deadline}},
		} {
			op := &slowOp{began: time.Now(), progress: c.progress}
			w.Start(op, deadline)
			time.Sleep(c.takes)
			w.Stop()
			time.Sleep(2 * deadline)
			if !slices.Equal(op.overdue, c.overdue) {
				t.Errorf("%s: overdue after %v, want %v", c.name, op.overdue, c.overdue)
			}
		}
	})
}

func TestWatchdogDoesNotAllocate(t *testing.T) {
	sweep.Alone(t, "counts the allocations of the whole process")
	var w Watchdog
	op := new(slowOp)
	if n := testing.AllocsPerRun(100, func() { w.Start(op, time.Hour); w.Stop() }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestStall(t *testing.T) {
	for name, c := range map[string]struct {
		act  func(Stall) // after a second
		want time.Duration
	}{
		"no progress": {func(Stall) {}, 2 * time.Second},
		"progress":    {Stall.Progress, 3 * time.Second},
		"long step":   {func(s Stall) { s.Allow(9 * time.Second) }, 10 * time.Second},
		"stopped":     {func(s Stall) { s.Stop(); time.Sleep(5 * time.Second); s.Progress() }, 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			cause, began := errors.New("stalled"), time.Now()
			ctx, cancel := context.WithCancelCause(t.Context())
			s := CancelOnStall(cancel, 2*time.Second, cause)
			time.Sleep(time.Second)
			c.act(s)
			if <-ctx.Done(); context.Cause(ctx) != cause || time.Since(began) != c.want {
				t.Errorf("%s: the context ended with %v after %v, want %v after %v",
					name, context.Cause(ctx), time.Since(began), cause, c.want)
			}
		})
	}
}

func TestUnlessStalled(t *testing.T) {
	stalled, result := errors.New("stalled"), errors.New("result")
	for lastStep, want := range map[time.Duration]error{time.Second: result, time.Minute: stalled} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := UnlessStalled(t.Context(), 2*time.Second, stalled, func(_ context.Context, progress func()) error {
				for range 5 {
					time.Sleep(time.Second)
					progress()
				}
				time.Sleep(lastStep)
				return result
			})
			if took := time.Since(began); err != want || took != 5*time.Second+min(lastStep, 2*time.Second) {
				t.Errorf("got %v after %v, want %v", err, took, want)
			}
			time.Sleep(lastStep)
		})
	}
}

func TestAllAndEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		items, began := []time.Duration{3, 1, 2}, time.Now()
		ask := func(d time.Duration) int { time.Sleep(d); return int(d) }
		if got := All(items, ask); !slices.Equal(got, []int{3, 1, 2}) || time.Since(began) != 3 {
			t.Errorf("All: %v after %v", got, time.Since(began))
		}
		for n := 1; n <= len(items); n++ {
			var got []int
			began = time.Now()
			for item, result := range Each(items, ask) {
				if got = append(got, result); result != int(item) || len(got) == n {
					break
				}
			}
			if !slices.Equal(got, []int{1, 2, 3}[:n]) || time.Since(began) != time.Duration(n) {
				t.Errorf("Each: %v after %v, want %d results", got, time.Since(began), n)
			}
		}
	})
}
