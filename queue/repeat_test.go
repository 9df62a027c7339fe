package queue_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// repeatFor runs Repeat in three replicas.
func repeatFor(t *testing.T, q jobs, d time.Duration, s queue.Schedule, opts ...queue.RepeatOption) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			if err := q.Repeat(ctx, "tick", s, "tick", opts...); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Repeat: %v", err)
			}
		})
	}
	wg.Wait()
}

// TestDaylightSaving runs around 03:00 on the days of both changes, and on the days next to them.
// The store is stopped in between.
func TestDaylightSaving(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	must(t, err)
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 1)
		var got []string
		for _, utc := range []string{"03-25T02", "03-26T01", "03-27T01", "10-28T01", "10-29T01", "10-29T02", "10-30T02"} {
			at, err := time.Parse("2006-01-02T15", "2000-"+utc)
			must(t, err)
			c.Stop(0)
			time.Sleep(time.Until(at) - 20*time.Second)
			c.Restart(0)
			q := jobs{Store: c.DB(0), Prefix: "q/"}
			stop := work(t, q, 1, func(_ context.Context, j *job) error {
				got = append(got, j.Period.In(berlin).Format("Jan 2 15:04 MST")+time.Now().UTC().Format(" at 15:04"))
				return nil
			})
			repeatFor(t, q, 40*time.Second, daily{3, berlin})
			stop()
		}
		want := []string{"Mar 25 03:00 CET at 02:00", "Mar 26 03:00 CEST at 01:00", "Mar 27 03:00 CEST at 01:00",
			"Oct 27 03:00 CEST at 00:59", // the latest of those that were missed
			"Oct 28 03:00 CEST at 01:00", "Oct 29 03:00 CET at 02:00", "Oct 30 03:00 CET at 02:00"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestSkipUnfinished(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		time.Sleep(time.Until(queue.Interval(time.Minute).Next(time.Now())))
		d := newDiary()
		q.MaxAttempts, q.Backoff = 2, func(int) time.Duration { return 10 * time.Second }
		work(t, q, 4, func(ctx context.Context, j *job) error {
			d.note(ctx, j)
			if time.Sleep(12 * time.Second); j.Period.Second() == 0 {
				return errors.New("fails")
			}
			return nil
		})
		repeatFor(t, q, 65*time.Second, queue.Interval(10*time.Second), queue.SkipUnfinished())
		d.want(t, "tick#1@0 tick#2@22 tick#1@40 tick#1@60")
	})
}

// mornings has a period in each second before noon.
type mornings struct{}

func (mornings) Next(t time.Time) time.Time {
	if t = t.Truncate(time.Second).Add(time.Second); t.Hour() >= 12 {
		return t.Truncate(24 * time.Hour).Add(24 * time.Hour)
	}
	return t
}

func TestManyMissedPeriodsBeforeAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(20 * time.Hour)
		q := jobs{Store: replkvtest.Open(t), Prefix: "q/"}
		_, err := q.Store.Set(t.Context(), "q/every/tick", []byte("20000101T000000.000000000"))
		must(t, err)
		var got []string
		stop := work(t, q, 1, func(_ context.Context, j *job) error { got = append(got, j.Period.Format(time.TimeOnly)); return nil })
		repeatFor(t, q, 2*time.Minute, mornings{})
		if stop(); !slices.Equal(got, []string{"11:59:59"}) {
			t.Errorf("jobs for %q, want one for the latest period", got)
		}
	})
}

// once is a schedule with one period.
type once time.Time

func (o once) Next(t time.Time) time.Time {
	if t.Before(time.Time(o)) {
		return time.Time(o)
	}
	return time.Time{}
}

func TestBadSchedules(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		for _, s := range []queue.Schedule{nil, queue.Interval(0), once(time.Now().Add(5 * time.Second)), once{}} {
			if err := q.Repeat(t.Context(), "a", s, "a"); !errors.Is(err, kv.ErrInvalidArgument) {
				t.Errorf("Repeat with the schedule %v returned %v, want ErrInvalidArgument", s, err)
			}
		}
		wantValues(t, q, queue.Ready, "a")
	})
}
