package queue

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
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
