package queue

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// onTheHour is like an Interval of an hour, but a new name gets no job at once.
type onTheHour struct{}

func (onTheHour) Next(t time.Time) time.Time { return Interval(time.Hour).Next(t) }

// In each case, processes look at an hourly schedule shortly after the hours that their clocks show.
func TestStreaks(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name         string
		s            Schedule
		clocks, jobs string
	}{
		{"right", Interval(time.Hour), "1 1 2 3 7 7 8", "1 2 3 7 8"},
		{"behind once", Interval(time.Hour), "50 9 50 51", "50 9 51"},
		{"behind, at a period that has had its job", Interval(time.Hour), "1 2 3 4 5 6 2 6 7", "1 2 3 4 5 6 7"},
		{"behind at each start", Interval(time.Hour), "1 2 3 4 5 6 1 6 7 2 7 8 3 8", "1 2 3 4 5 6 7 8"},
		{"behind by another time at each start", Interval(time.Hour), "99 1 99 3 99 5 99 7 99 9 99 11 99 13 99 15 99 17 99", "99 1 3 5 7 9 11 13 15 17"},
		{"a little ahead", Interval(time.Hour), "1 2 1 2 3 2 3", "1 2 3"},
		{"ahead once", Interval(time.Hour), "1 5 1 2 3 4 5 6", "1 5 2 3 4 5 6"},
		{"ahead once, and stopped before that period", Interval(time.Hour), "1 5 1 2 5 6", "1 5 2 6"},
		{"ahead from the start", Interval(time.Hour), "900 1 2", "900 1 2"},
		{"ahead for long, and corrected", Interval(time.Hour), "4 5 6 7 8 9 5 6 7", "4 5 6 7 8 9 6 7"},
		{"two clocks", Interval(time.Hour), "1 5 1 5 2 6 2 6 3 7 4 8 5 9 5 9 6 10", "1 5 2 6 3 7 4 8 9 10"},
		{"three clocks", Interval(time.Hour), "20 40 1 20 40 1 21 2 41 21 2 41", "20 40 1 21 2 41"},
		{"two clocks, and no Interval", onTheHour{}, "1 9 1 9 2 10 2 10 3 11", "9 2 10 3 11"},
		{"behind once, and no Interval", onTheHour{}, "49 50 9 50 51", "50 51"},
	} {
		var all streaks
		var jobs []string
		for clock := range strings.FieldsSeq(c.clocks) {
			hours, err := strconv.Atoi(clock)
			if err != nil {
				t.Fatal(err)
			}
			after, due, _ := all.advance(c.s, start.Add(time.Duration(hours)*time.Hour+time.Minute))
			if !due.IsZero() {
				jobs = append(jobs, fmt.Sprint(due.Sub(start).Hours()))
			}
			raw, err := json.Marshal(after)
			if err != nil || len(after) > maxStreaks {
				t.Fatalf("%s: %d streaks, %v", c.name, len(after), err)
			}
			all = streaksOf(raw, after.recorded())
		}
		if got := strings.Join(jobs, " "); got != c.jobs {
			t.Errorf("%s: jobs for %s, want %s", c.name, got, c.jobs)
		}
	}
}

// Two replicas have the right time, and a third is off by whole periods until it is corrected. They
// look as often as Repeat does, so all at the same moments, and in random order.
func TestStreaksOfReplicas(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		s                 Schedule
		period, off, span time.Duration
	}{
		{Interval(10 * time.Second), 10 * time.Second, 2 * time.Hour, 3 * time.Hour},
		{Interval(time.Minute), time.Minute, 8 * time.Hour, 12 * time.Hour},
		{Interval(time.Hour), time.Hour, 8 * time.Hour, 48 * time.Hour},
		{Daily(0, 0, time.UTC), 24 * time.Hour, 3 * 24 * time.Hour, 12 * 24 * time.Hour},
	} {
		for _, off := range []time.Duration{c.off, -c.off} {
			rng := rand.New(rand.NewPCG(sweep.Seed(), 0))
			look := min(c.period, maxIdle)
			corrected := start.Add(c.span + c.period/2)
			resumed := corrected.Add(2 * look)
			var all streaks
			jobs := map[time.Time]int{}
			repeated, missed := 0, 0
			for now := start; now.Before(resumed.Add(2 * c.period)); now = now.Add(look) {
				onTime := false
				for _, replica := range rng.Perm(3) {
					clock := now
					if replica == 0 && now.Before(corrected) {
						clock = now.Add(off)
					}
					var due time.Time
					all, due, _ = all.advance(c.s, clock)
					onTime = onTime || due.Equal(now)
					jobs[due]++
					if !due.IsZero() && jobs[due] > 1 && now.Before(corrected) {
						repeated++
					}
				}
				begins := now.After(start) && now.Equal(now.Truncate(c.period))
				if begins && (jobs[now] == 0 || now.After(resumed) && !onTime) {
					missed++
				}
			}
			if repeated > 0 || missed > 0 {
				t.Errorf("seed %d, periods of %v, off by %v: %d repeated, %d missed", sweep.Seed(), c.period, off, repeated, missed)
			}
		}
	}
}
