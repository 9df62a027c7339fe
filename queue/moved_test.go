package queue_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// moments has the layout of the days and times in this file, which are in UTC and in March 2025.
const moments = "02T15:04"

// A visit is a short run of Repeat.
type visit struct {
	at string
	s  queue.Schedule
}

// periodsOfVisits returns the periods of the jobs that the visits add. prepare runs before each visit.
func periodsOfVisits(t *testing.T, visits []visit, prepare func(*testing.T, jobs)) string {
	var periods []string
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 1)
		for _, v := range visits {
			at, err := time.Parse("2006-01-"+moments, "2025-03-"+v.at)
			must(t, err)
			c.Stop(0)
			time.Sleep(time.Until(at))
			c.Restart(0)
			q := jobs{Store: c.DB(0), Prefix: "q/"}
			prepare(t, q)
			stop := work(t, q, 1, func(_ context.Context, j *job) error {
				periods = append(periods, j.Period.Format(moments))
				return nil
			})
			repeatFor(t, q, 3*time.Second, v.s)
			stop()
		}
	})
	return strings.Join(periods, " ")
}

func dailyAt(hour int) queue.Schedule { return queue.Daily(hour, 0, time.UTC) }

func TestMovedSchedule(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	must(t, err)
	hourly := queue.Interval(time.Hour)
	for name, c := range map[string]struct {
		visits []visit
		want   string
	}{
		"later, after both times": {
			[]visit{{"01T00:00", dailyAt(1)}, {"01T01:00", dailyAt(1)}, {"01T04:00", dailyAt(2)}, {"02T02:00", dailyAt(2)}},
			"01T01:00 02T02:00",
		},
		"later, between the times": {
			[]visit{{"01T00:00", dailyAt(1)}, {"01T01:00", dailyAt(1)}, {"01T01:30", dailyAt(2)}, {"01T02:00", dailyAt(2)}, {"02T02:00", dailyAt(2)}},
			"01T01:00 02T02:00",
		},
		"later, before both times": {
			[]visit{{"01T00:00", dailyAt(1)}, {"01T01:00", dailyAt(1)}, {"02T00:30", dailyAt(2)}, {"02T02:00", dailyAt(2)}},
			"01T01:00 02T02:00",
		},
		"later, and a night is missed": {
			[]visit{{"01T00:00", dailyAt(1)}, {"01T01:00", dailyAt(1)}, {"02T04:00", dailyAt(2)}},
			"01T01:00 02T02:00",
		},
		"later, before the first job": {
			[]visit{{"01T00:00", dailyAt(1)}, {"01T04:00", dailyAt(2)}},
			"01T02:00",
		},
		"later, across midnight": {
			[]visit{{"01T22:00", dailyAt(23)}, {"01T23:00", dailyAt(23)}, {"02T04:00", dailyAt(1)}, {"03T01:00", dailyAt(1)}},
			"01T23:00 03T01:00",
		},
		"much later in the day": {
			[]visit{{"01T00:00", dailyAt(1)}, {"01T01:00", dailyAt(1)}, {"01T19:00", dailyAt(18)}, {"02T18:00", dailyAt(18)}},
			"01T01:00 02T18:00",
		},
		"earlier, after both times": {
			[]visit{{"01T00:00", dailyAt(2)}, {"01T02:00", dailyAt(2)}, {"01T04:00", dailyAt(1)}, {"02T01:00", dailyAt(1)}},
			"01T02:00 02T01:00",
		},
		"earlier, between the times": {
			[]visit{{"01T00:00", dailyAt(2)}, {"01T02:00", dailyAt(2)}, {"02T01:30", dailyAt(1)}},
			"01T02:00 02T01:00",
		},
		"twice in a night": {
			[]visit{{"01T00:00", dailyAt(1)}, {"01T01:00", dailyAt(1)}, {"01T02:30", dailyAt(2)}, {"01T03:30", dailyAt(3)}, {"02T03:00", dailyAt(3)}},
			"01T01:00 02T03:00",
		},
		"into the hour that daylight saving skips": {
			[]visit{
				{"29T23:00", queue.Daily(1, 0, berlin)},
				{"30T00:00", queue.Daily(1, 0, berlin)},
				{"30T05:00", queue.Daily(2, 30, berlin)},
				{"31T00:30", queue.Daily(2, 30, berlin)},
			},
			"30T00:00 31T00:30",
		},
		"a custom schedule": {
			[]visit{{"01T00:00", daily{1, time.UTC}}, {"01T01:00", daily{1, time.UTC}}, {"01T04:00", daily{2, time.UTC}}, {"02T02:00", daily{2, time.UTC}}},
			"01T01:00 02T02:00",
		},
		"from Every to Daily": {
			[]visit{{"01T00:00", queue.Interval(24 * time.Hour)}, {"01T04:00", dailyAt(2)}, {"02T02:00", dailyAt(2)}},
			"01T00:00 02T02:00",
		},
		"from Daily to Every": {
			[]visit{{"01T22:00", dailyAt(23)}, {"01T23:00", dailyAt(23)}, {"02T04:00", queue.Interval(24 * time.Hour)}, {"03T00:00", queue.Interval(24 * time.Hour)}},
			"01T23:00 03T00:00",
		},
		"to a shorter period": {
			[]visit{{"01T00:00", dailyAt(1)}, {"01T01:00", dailyAt(1)}, {"01T02:00", hourly}},
			"01T01:00 01T02:00",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := periodsOfVisits(t, c.visits, func(*testing.T, jobs) {}); got != c.want {
				t.Errorf("jobs for %s, want %s", got, c.want)
			}
		})
		t.Run(name+", without the end of the job's period", func(t *testing.T) {
			got := periodsOfVisits(t, c.visits, func(t *testing.T, q jobs) {
				_, err := q.Store.Delete(t.Context(), "q/every/tick/.streaks")
				must(t, err)
			})
			if got != c.want {
				t.Errorf("jobs for %s, want %s", got, c.want)
			}
		})
	}
}

// An hourly job does not count for a whole day.
func TestScheduleWithLongerPeriodsMissesNoJob(t *testing.T) {
	got := periodsOfVisits(t, []visit{{"01T01:00", queue.Interval(time.Hour)}, {"01T02:00", dailyAt(2)}}, func(*testing.T, jobs) {})
	if want := "01T01:00 01T02:00"; got != want {
		t.Errorf("jobs for %s, want %s", got, want)
	}
}

func TestTwoSchedulesSideBySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := jobs{Store: replkvtest.Open(t), Prefix: "q/"}
		var got []string
		stop := work(t, q, 1, func(_ context.Context, j *job) error {
			got = append(got, j.Period.Format("04:05"))
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		for _, s := range []atSecond{10, 20} {
			wg.Go(func() {
				if err := q.Repeat(ctx, "tick", s, "tick"); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Repeat: %v", err)
				}
			})
		}
		wg.Wait()
		stop()
		if want := []string{"00:10", "01:10", "02:10"}; !slices.Equal(got, want) {
			t.Errorf("jobs for %q, want %q", got, want)
		}
	})
}

// atSecond has a period that begins at that second of each minute.
type atSecond int

func (s atSecond) Next(t time.Time) time.Time {
	offset := time.Duration(s) * time.Second
	return queue.Interval(time.Minute).Next(t.Add(-offset)).Add(offset)
}
