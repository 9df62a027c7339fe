package queue

import "time"

// Schedule says when the periods of Repeat begin. Interval, Daily and the schedules of most cron
// libraries implement it. InZone makes a cron library's schedule follow the local clocks.
type Schedule interface {
	// Next returns the first beginning after t, or the zero time if there is none. t is in UTC, so
	// a schedule for a local time must know its location. Next is called by the goroutine of
	// Repeat, any number of times, and must give the same answers in all processes.
	Next(t time.Time) time.Time
}

// Interval is the Schedule of Every. Periods begin at multiples of their length, which must be at
// least a second.
type Interval time.Duration

// Next implements Schedule.
func (d Interval) Next(t time.Time) time.Time {
	return t.Truncate(time.Duration(d)).Add(time.Duration(d))
}

// clockTolerance is by how much the clocks of processes may differ. A record from further ahead
// does not count, or one wrong clock could stop a periodic job for years.
const clockTolerance = time.Hour

// origin returns the time from which a schedule goes on. recorded is zero if the store has no
// period.
func origin(s Schedule, recorded, now time.Time) time.Time {
	ahead := recorded.Add(-clockTolerance)
	if !recorded.IsZero() && !(ahead.After(now) && ahead.After(following(s, now))) {
		return recorded
	}
	if d, ok := s.(Interval); ok { // the current period is known, and gets its job
		return now.Add(-time.Duration(d))
	}
	return now
}

// following is s.Next, but gets past a time that the clocks skip. time.Date may answer for such a
// time with an earlier one, so a schedule that is built on it stands still until they have jumped.
func following(s Schedule, t time.Time) time.Time {
	const step, maxJump = 15 * time.Minute, 24 * time.Hour
	next := s.Next(t).UTC()
	if next.After(t) || next.IsZero() {
		return next
	}
	for wait := step; wait <= maxJump; wait += step {
		if later := s.Next(t.Add(wait)); later.After(t.Add(wait)) {
			return later.UTC()
		}
	}
	return next
}

// maxMissed is how many missed periods currentPeriod visits before it leaps.
const maxMissed = 10_000

// currentPeriod returns the latest period that has begun after last, or the zero time. It also
// returns the schedule's next answer, which is not after now if the schedule has ended or does not
// advance.
func currentPeriod(s Schedule, last, now time.Time) (begin, next time.Time) {
	for from, missed := last, 1; ; missed++ {
		if next = following(s, from); next.After(now) || !next.After(from) {
			return begin, next
		}
		begin, from = next, next
		if missed == maxMissed {
			from = leap(s, from, now, from.Sub(last))
		}
	}
}

// leap returns a time from which few periods are left until now, but at least one. It looks back
// from now, further each time, because a schedule may have long gaps. It returns from if it finds
// no later time.
func leap(s Schedule, from, now time.Time, back time.Duration) time.Time {
	for ; back > 0 && now.Add(-back).After(from); back *= 2 {
		near := now.Add(-back)
		if next := s.Next(near); next.After(near) && !next.After(now) {
			return near
		}
	}
	return from
}
