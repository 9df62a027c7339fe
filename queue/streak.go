package queue

import (
	"encoding/json"
	"slices"
	"time"
)

// This file decides which periods get a job when clocks are wrong. No process can tell whose clock
// is right, so each goes on from the streak that fits its own.

// A streak is a row of periods without a gap, all of which have been handled. A jump of the clock
// begins another one, and so does a period in which no process has run.
type streak struct {
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
	// Outpaced is when its clock has begun it, or has last found a clock that is ahead at work.
	Outpaced time.Time `json:"outpaced"`
	// JobEnd is when the period of the name's latest job ends. Only the final streak has it, and it may be missing.
	JobEnd time.Time `json:"jobEnd,omitzero"`
}

// streaks are those of one periodic job, in the order in which they were last used. Invariant: the
// final one ends with the recorded period, which is all that older releases know.
type streaks []streak

// maxStreaks is how many streaks a periodic job keeps.
const maxStreaks = 8

// streaksOf decodes the streaks that belong to a recorded period. They no longer hold if something
// else has changed the record, such as an older release.
func streaksOf(raw []byte, recorded time.Time) streaks {
	var all streaks
	switch err := json.Unmarshal(raw, &all); {
	case recorded.IsZero():
		return nil
	case err != nil || !all.recorded().Equal(recorded):
		return streaks{{First: recorded, Last: recorded}}
	}
	return all
}

func (all streaks) recorded() time.Time {
	if len(all) == 0 {
		return time.Time{}
	}
	return all[len(all)-1].Last
}

func (all streaks) jobEnd() time.Time {
	if len(all) == 0 {
		return time.Time{}
	}
	return all[len(all)-1].JobEnd
}

// setJobEnd needs at least one streak.
func (all streaks) setJobEnd(end time.Time) {
	for i := range all {
		all[i].JobEnd = time.Time{}
	}
	all[len(all)-1].JobEnd = end
}

// advance returns the streaks after a process has looked at the schedule. due is the period that
// needs a job, or the zero time. next is that of currentPeriod.
func (all streaks) advance(s Schedule, now time.Time) (after streaks, due, next time.Time) {
	i := all.fitting(s, now)
	from := origin(s, time.Time{}, now)
	own := streak{First: from, Last: from, Outpaced: now}
	if i >= 0 {
		own = all[i]
	}
	if slices.ContainsFunc(all[i+1:], func(c streak) bool { return c.Last.After(own.Last) }) {
		own.Outpaced = now
	}
	begin, next := currentPeriod(s, own.Last, now)
	switch {
	case begin.IsZero():
		return all.with(own, i), time.Time{}, next
	case i >= 0 && begin.Equal(following(s, own.Last)):
		// A clock that was ahead must not silence the schedule once it has been corrected. So its
		// periods count as handled only until its next look is overdue.
		look := min(max(begin.Sub(own.Last), next.Sub(begin)), maxIdle)
		if !all.handled(begin) || now.Sub(own.Outpaced) > look+look/2 {
			due = begin
		}
		own.Last = begin
		return all.with(own, i), due, next
	case !all.handled(begin):
		due = begin
	}
	return all.with(streak{First: begin, Last: begin, Outpaced: now}, -1), due, next
}

// fitting returns the index of the streak from which a clock goes on, or -1. That is the final one,
// unless the clock is far behind it, or more than a period ahead.
func (all streaks) fitting(s Schedule, now time.Time) int {
	best := -1
	if last := all.recorded(); origin(s, last, now).Equal(last) {
		best = len(all) - 1
		if begin, _ := currentPeriod(s, last, now); begin.IsZero() || begin.Equal(following(s, last)) {
			return best
		}
	}
	for i, c := range all {
		if !c.Last.After(now) && (best < 0 || c.Last.After(all[best].Last)) {
			best = i
		}
	}
	return best
}

func (all streaks) handled(period time.Time) bool {
	return slices.ContainsFunc(all, func(c streak) bool { return !period.Before(c.First) && !period.After(c.Last) })
}

// with returns a copy that ends with c, and lacks the streak with the index replaced, unless that is -1.
func (all streaks) with(c streak, replaced int) streaks {
	out := slices.Clone(all)
	if replaced >= 0 {
		out = slices.Delete(out, replaced, replaced+1)
	}
	out = append(out, c)
	return out[max(len(out)-maxStreaks, 0):]
}
