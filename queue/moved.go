package queue

import "time"

// This file keeps a job from running twice when its schedule is moved, also while processes with the
// old and the new schedule run side by side. The rule looks at the latest job, and not at the recorded
// period. A record can be the time of a first start, or a period without a job, so that two schedules
// could otherwise silence each other.

// jobPeriod is the period of the latest job with a name, in the schedule that has added that job.
type jobPeriod struct {
	begin time.Time // zero if there has been no job
	end   time.Time // zero if unknown
}

// covers reports whether the job counts for the period of s from begin to next, because that is the
// job's own period, moved to a later time. A period that has moved to an earlier time needs no rule:
// it has either had its job, or was missed.
func (j jobPeriod) covers(s Schedule, begin, next time.Time) bool {
	if j.begin.IsZero() || !begin.After(j.begin) {
		return false
	}
	length := next.Sub(begin)
	if !j.end.IsZero() {
		length = min(length, j.end.Sub(j.begin))
	}
	shift := begin.Sub(j.begin)
	if d, ok := s.(daily); ok && d.sameDay(j.begin, begin) {
		return shift < length
	}
	if shift >= length/2 {
		return false
	}
	// A period of s that is at least as near to the job has the better claim. That is always so if s has added the job.
	nearest := following(s, j.begin.Add(-shift-time.Nanosecond))
	return !nearest.Before(begin)
}
