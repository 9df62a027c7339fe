package queue_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/queue"
)

// periodsAfterStarts runs Repeat on one store for a moment at each time, and returns the periods of
// the jobs. Each run has a bubble of its own, so the clock can go back.
func periodsAfterStarts(t *testing.T, s queue.Schedule, clocks ...string) string {
	const layout = "2006-01-02T15:04"
	dir := t.TempDir()
	var periods []string
	for _, clock := range clocks {
		synctest.Test(t, func(t *testing.T) {
			now, err := time.Parse(layout, clock)
			must(t, err)
			time.Sleep(time.Until(now) + 57*time.Second) // so the run lasts into the next minute
			db, err := replkv.Open(replkv.Config{Dir: dir})
			must(t, err)
			defer db.Close()
			q := jobs{Store: db, Prefix: "q/"}
			defer work(t, q, 1, func(_ context.Context, j *job) error {
				periods = append(periods, j.Period.Format(layout))
				return nil
			})()
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if err := q.Repeat(ctx, "tick", s, "tick"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Repeat at %s: %v", clock, err)
			}
		})
	}
	slices.Sort(periods)
	return strings.Join(periods, " ")
}

func TestRepeatAfterStartWithOldTime(t *testing.T) {
	got := periodsAfterStarts(t, queue.Interval(24*time.Hour), "2025-05-20T08:00", "2025-05-01T08:00", "2025-05-20T08:05", "2025-05-21T00:00")
	if want := "2025-05-01T00:00 2025-05-20T00:00 2025-05-21T00:00"; got != want {
		t.Errorf("jobs for %s, want %s", got, want)
	}
}

func TestRepeatWithOldTimeThatCrossesIntoPeriod(t *testing.T) {
	got := periodsAfterStarts(t, queue.Daily(0, 0, time.UTC),
		"2025-05-01T12:00", "2025-05-02T12:00", "2025-05-03T12:00", "2025-05-04T12:00", "2025-05-01T23:59", "2025-05-04T23:59")
	if want := "2025-05-02T00:00 2025-05-03T00:00 2025-05-04T00:00 2025-05-05T00:00"; got != want {
		t.Errorf("jobs for %s, want %s", got, want)
	}
}

// nextMidnight relies on time.Date, which may turn a midnight that is skipped into 23:00.
type nextMidnight struct{ in *time.Location }

func (m nextMidnight) Next(t time.Time) time.Time {
	year, month, day := t.In(m.in).Date()
	return time.Date(year, month, day+1, 0, 0, 0, 0, m.in)
}

func TestRepeatPassesSkippedMidnight(t *testing.T) {
	havana, err := time.LoadLocation("America/Havana")
	must(t, err)
	got := periodsAfterStarts(t, nextMidnight{havana}, "2025-03-08T12:00", "2025-03-09T04:30", "2025-03-10T12:00")
	if want := "2025-03-09T04:00 2025-03-10T04:00"; got != want {
		t.Errorf("jobs for %s, want %s", got, want)
	}
}

// Each start after a downtime begins a streak.
func TestRepeatWithinLowLimits(t *testing.T) {
	for _, cfg := range []replkv.Config{{MaxValueBytes: 200}, {MaxTxnOps: 5}, {MaxKeyBytes: 100}} {
		synctest.Test(t, func(t *testing.T) {
			cfg.Dir = t.TempDir()
			db, err := replkv.Open(cfg)
			must(t, err)
			defer db.Close()
			q := jobs{Store: db, Prefix: "q/"}
			const starts = 3
			for range starts {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if err := q.Every(ctx, strings.Repeat("n", 88), 5*time.Second, "tick"); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Every: %v", err)
				}
				cancel()
				time.Sleep(14 * time.Second)
			}
			if counts, err := q.Counts(t.Context()); err != nil || counts.Ready != starts {
				t.Errorf("after %d starts: %+v, %v", starts, counts, err)
			}
		})
	}
}
