package queue

import (
	"errors"
	"fmt"
	"time"
)

const dayLength = 24 * time.Hour

// InZone returns a Schedule that follows s on the local clocks of loc. Use it for the schedule of a
// cron library, which may skip a day or run twice when the clocks change. s gets and returns the
// readings of those clocks as times in UTC, so it must not name a time zone itself.
//
// If the clocks skip a time of s, its period begins when they have jumped. If they jump to the next
// day, it begins a minute before they do. Several skipped times count as one. If the clocks repeat a
// time, only the first one counts. So a cron line such as "*/30 * * * *" pauses during the repeated
// hour. For such a job, use an Interval without InZone.
//
// Repeat returns kv.ErrInvalidArgument if s or loc is nil.
func InZone(s Schedule, loc *time.Location) Schedule { return zoned{s, loc} }

type zoned struct {
	readings Schedule
	loc      *time.Location
}

// Next implements Schedule.
func (z zoned) Next(t time.Time) time.Time {
	if z.readings == nil || z.loc == nil {
		return time.Time{}
	}
	for reading := z.reading(t); ; {
		next := z.readings.Next(reading).UTC()
		if !next.After(reading) {
			return time.Time{}
		}
		if begin, exists := z.begin(next); exists && begin.After(t) {
			return begin.In(z.loc)
		}
		reading = next
	}
}

// begin returns when the period for a reading of the local clocks begins. There is none if they skip
// that whole day. time.Date does not serve, because it does not say which offset it uses at a change.
func (z zoned) begin(reading time.Time) (t time.Time, exists bool) {
	t = reading.Add(-max(z.offset(reading.Add(-dayLength)), z.offset(reading.Add(dayLength))))
	for z.reading(t).Before(reading) {
		t = t.Add(time.Minute)
	}
	if z.reading(t).Day() != reading.Day() {
		t = t.Add(-time.Minute)
	}
	return t, z.reading(t).Day() == reading.Day()
}

// sameDay reports whether the local clocks show the same date at a and b.
func (z zoned) sameDay(a, b time.Time) bool {
	return z.reading(a).Truncate(dayLength).Equal(z.reading(b).Truncate(dayLength))
}

// reading returns what the local clocks show at t, as a time in UTC.
func (z zoned) reading(t time.Time) time.Time { return t.UTC().Add(z.offset(t)) }

func (z zoned) offset(t time.Time) time.Duration {
	_, seconds := t.In(z.loc).Zone()
	return time.Duration(seconds) * time.Second
}

// Daily returns a Schedule with exactly one period on each day in loc, which begins at hour:minute.
//
// If the clocks skip that time, the period begins when they have jumped. If they jump to the next
// day, it begins a minute before they do. If they repeat the time, only the first one counts.
//
// Repeat returns kv.ErrInvalidArgument unless hour is from 0 to 23, minute is from 0 to 59, and loc
// is not nil.
func Daily(hour, minute int, loc *time.Location) Schedule {
	switch {
	case hour < 0 || hour > 23:
		return daily{err: fmt.Errorf("the hour of Daily must be from 0 to 23; it is %d", hour)}
	case minute < 0 || minute > 59:
		return daily{err: fmt.Errorf("the minute of Daily must be from 0 to 59; it is %d", minute)}
	case loc == nil:
		return daily{err: errors.New("the location of Daily is nil")}
	}
	return daily{zoned: zoned{timeOfDay(60*hour + minute), loc}}
}

// daily has its own type, because a job also counts for the rest of its local day; see moved.go.
type daily struct {
	zoned       // has no period if err is set
	err   error // of Daily's arguments
}

// timeOfDay is a Schedule whose periods begin this many minutes after each midnight in UTC.
type timeOfDay int

// Next implements Schedule.
func (minutes timeOfDay) Next(t time.Time) time.Time {
	d := time.Duration(minutes) * time.Minute
	return t.Add(-d).Truncate(dayLength).Add(dayLength + d)
}
