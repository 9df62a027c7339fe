package queue

import (
	"errors"
	"fmt"
	"time"
)

// Daily returns a Schedule with exactly one period on each day in loc, which begins at hour:minute.
//
// If the clocks skip that time, the period begins when they have jumped. If they jump to the next
// day, it begins a minute before they do. If they repeat the time, only the first one counts.
//
// Repeat returns kv.ErrInvalidArgument unless hour is from 0 to 23, minute is from 0 to 59, and loc
// is not nil.
func Daily(hour, minute int, loc *time.Location) Schedule { return daily{hour, minute, loc} }

type daily struct {
	hour, minute int
	loc          *time.Location
}

func (d daily) validate() error {
	switch {
	case d.hour < 0 || d.hour > 23:
		return fmt.Errorf("the hour of Daily must be from 0 to 23; it is %d", d.hour)
	case d.minute < 0 || d.minute > 59:
		return fmt.Errorf("the minute of Daily must be from 0 to 59; it is %d", d.minute)
	case d.loc == nil:
		return errors.New("the location of Daily is nil")
	}
	return nil
}

// Next implements Schedule.
func (d daily) Next(t time.Time) time.Time {
	if d.validate() != nil {
		return time.Time{}
	}
	for year, month, day := t.In(d.loc).Date(); ; day++ {
		begin, exists := d.begin(time.Date(year, month, day, d.hour, d.minute, 0, 0, time.UTC))
		if exists && begin.After(t) {
			return begin.In(d.loc)
		}
	}
}

// begin returns when the period for a reading of the local clocks begins. There is none if they skip
// that whole day. time.Date does not serve, because it does not say which offset it uses at a change.
func (d daily) begin(reading time.Time) (t time.Time, exists bool) {
	const day = 24 * time.Hour
	t = reading.Add(-max(d.offset(reading.Add(-day)), d.offset(reading.Add(day))))
	for d.reading(t).Before(reading) {
		t = t.Add(time.Minute)
	}
	if d.reading(t).Day() != reading.Day() {
		t = t.Add(-time.Minute)
	}
	return t, d.reading(t).Day() == reading.Day()
}

// sameDay reports whether the local clocks show the same date at a and b.
func (d daily) sameDay(a, b time.Time) bool {
	const day = 24 * time.Hour
	return d.reading(a).Truncate(day).Equal(d.reading(b).Truncate(day))
}

// reading returns what the local clocks show at t, as a time in UTC.
func (d daily) reading(t time.Time) time.Time { return t.UTC().Add(d.offset(t)) }

func (d daily) offset(t time.Time) time.Duration {
	_, seconds := t.In(d.loc).Zone()
	return time.Duration(seconds) * time.Second
}
