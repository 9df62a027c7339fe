package queue_test

import (
	"archive/zip"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

func TestDailyWhenClocksChange(t *testing.T) {
	for _, c := range []struct {
		zone, day    string
		hour, minute int
		want         string
	}{
		{"Europe/Berlin", "2025-03-30", 2, 30, "03-30 03:00 +0200"},
		{"Europe/Berlin", "2025-10-26", 2, 30, "10-26 02:30 +0200"},
		{"America/Santiago", "2025-09-07", 0, 0, "09-07 01:00 -0300"},
		{"America/Havana", "2025-11-02", 0, 0, "11-02 00:00 -0400"},
		{"Australia/Lord_Howe", "2025-10-05", 2, 15, "10-05 02:30 +1100"},
		{"Antarctica/Troll", "2025-03-30", 1, 30, "03-30 03:00 +0200"},
		{"America/Nuuk", "2025-03-29", 23, 30, "03-29 22:59 -0200"},
		{"Pacific/Apia", "2011-12-30", 9, 0, "12-31 09:00 +1400"},
	} {
		loc, err := time.LoadLocation(c.zone)
		must(t, err)
		day, err := time.Parse(time.DateOnly, c.day)
		must(t, err)
		eve := time.Date(day.Year(), day.Month(), day.Day()-1, c.hour, c.minute, 0, 0, loc)
		if got := queue.Daily(c.hour, c.minute, loc).Next(eve.UTC()).Format("01-02 15:04 -0700"); got != c.want {
			t.Errorf("%s: the period after %v begins at %s, want %s", c.zone, eve, got, c.want)
		}
	}
}

// TestDailyInAllZones compares Daily with the clocks, minute by minute, around each change in two
// years. Samoa skipped a day in 2011, and 2040 is a leap year that only a zone's rule describes.
func TestDailyInAllZones(t *testing.T) {
	sweep.Heavy(t)
	root, err := exec.Command("go", "env", "GOROOT").Output()
	must(t, err)
	zones, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Skip("this installation of Go has no list of zones:", err)
	}
	defer zones.Close()
	for _, zone := range zones.File {
		loc, err := time.LoadLocation(zone.Name)
		must(t, err)
		for _, year := range []int{2011, 2040} {
			for at := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC); at.Year() == year; at = at.AddDate(0, 0, 1) {
				_, before := at.In(loc).Zone()
				_, after := at.AddDate(0, 0, 1).In(loc).Zone()
				if before != after {
					checkDailyAround(t, at.In(loc))
				}
			}
		}
	}
}

func checkDailyAround(t *testing.T, at time.Time) {
	var days [][]time.Time // the minutes of each day
	index := map[int]int{}
	for m := at.Add(-48 * time.Hour); m.Before(at.Add(96 * time.Hour)); m = m.Add(time.Minute) {
		if _, known := index[m.Day()]; !known {
			index[m.Day()] = len(days)
			days = append(days, nil)
		}
		days[index[m.Day()]] = append(days[index[m.Day()]], m)
	}
	for _, minutes := range []int{0, 30, 60, 135, 180, 720, 1380, 1439} {
		s := queue.Daily(minutes/60, minutes%60, at.Location())
		got := days[1][0].Add(-time.Nanosecond)
		for _, day := range days[1 : len(days)-1] {
			var want time.Time
			for _, want = range day {
				if hour, minute, _ := want.Clock(); 60*hour+minute >= minutes {
					break
				}
			}
			got = s.Next(got.UTC())
			if !got.Equal(want) || !s.Next(want.Add(-time.Nanosecond)).Equal(want) {
				t.Fatalf("%v, minute %d of the day: got %v, want %v", at.Location(), minutes, got, want)
			}
		}
	}
}

// readings is a Schedule with these times, in order. It must get its arguments in UTC.
type readings []string

func (r readings) Next(t time.Time) time.Time {
	for _, text := range r {
		if next, _ := time.ParseInLocation("2006-01-02 15:04", text, t.Location()); next.After(t) {
			return next
		}
	}
	return time.Time{}
}

func TestInZoneWhenClocksChange(t *testing.T) {
	for name, c := range map[string]struct {
		zone     string
		schedule readings
		want     []string
	}{
		"skipped times count as one": {
			"Europe/Berlin",
			readings{"2025-03-30 01:30", "2025-03-30 02:00", "2025-03-30 02:30", "2025-03-30 03:00", "2025-03-30 03:30"},
			[]string{"03-30 01:30 +0100", "03-30 03:00 +0200", "03-30 03:30 +0200"},
		},
		"repeated times count once": {
			"America/New_York",
			readings{"2025-11-02 01:00", "2025-11-02 01:30", "2025-11-02 02:00"},
			[]string{"11-02 01:00 -0400", "11-02 01:30 -0400", "11-02 02:00 -0500"},
		},
		"a skipped day has no period": {
			"Pacific/Apia",
			readings{"2011-12-30 09:00", "2012-01-06 09:00"},
			[]string{"01-06 09:00 +1400"},
		},
	} {
		loc, err := time.LoadLocation(c.zone)
		must(t, err)
		s := queue.InZone(c.schedule, loc)
		var got []string
		for at := s.Next(time.Unix(0, 0)); !at.IsZero(); at = s.Next(at.UTC()) {
			got = append(got, at.Format("01-02 15:04 -0700"))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestInZoneDuringTheRepeatedHour(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	must(t, err)
	second := time.Date(2025, time.October, 26, 1, 10, 0, 0, time.UTC) // the clocks show 02:10 again
	got := queue.InZone(queue.Interval(30*time.Minute), berlin).Next(second)
	if want := second.Add(50 * time.Minute); !got.Equal(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBadInZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := jobs{Store: replkvtest.Open(t), Prefix: "q/"}
		for cause, s := range map[string]queue.Schedule{
			"location of InZone": queue.InZone(queue.Interval(time.Hour), nil),
			"no schedule":        queue.InZone(nil, time.UTC),
			"at least a second":  queue.InZone(queue.Interval(0), time.UTC),
			"hour of Daily":      queue.InZone(queue.Daily(24, 0, time.UTC), time.UTC),
			"no period":          queue.InZone(readings{}, time.UTC),
		} {
			err := q.Repeat(t.Context(), "a", s, "a")
			if !errors.Is(err, kv.ErrInvalidArgument) || !strings.Contains(err.Error(), cause) || !s.Next(time.Now()).IsZero() {
				t.Errorf("Repeat returned %v, want an error with %q", err, cause)
			}
		}
	})
}

func TestBadDaily(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := jobs{Store: replkvtest.Open(t), Prefix: "q/"}
		for cause, schedules := range map[string][]queue.Schedule{
			"hour":     {queue.Daily(-1, 0, time.UTC), queue.Daily(24, 0, time.UTC)},
			"minute":   {queue.Daily(0, -1, time.UTC), queue.Daily(0, 60, time.UTC)},
			"location": {queue.Daily(0, 0, nil)},
		} {
			for _, s := range schedules {
				err := q.Repeat(t.Context(), "a", s, "a")
				if !errors.Is(err, kv.ErrInvalidArgument) || !strings.Contains(err.Error(), cause) || !s.Next(time.Now()).IsZero() {
					t.Errorf("Repeat with a bad %s returned %v", cause, err)
				}
			}
		}
		wantNoKeys(t, q)
	})
}
