package queue

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

func TestSetback(t *testing.T) {
	died := history{Error: errOrphan.Error()}
	for _, c := range []struct {
		name        string
		was         history
		err         error
		interrupted bool
		attempts    int
		alone, dead bool
	}{
		{name: "first death", was: history{Attempts: 1}, err: errOrphan, attempts: 1},
		{name: "death after an error", was: history{Attempts: 2, Error: "no"}, err: errOrphan, attempts: 2},
		{name: "second death", was: history{Attempts: 2, Error: died.Error, Deaths: 1}, err: errOrphan, attempts: 2},
		{name: "second death at the quota", was: history{Attempts: 2, Error: died.shortened().Error, Deaths: 1}, err: errOrphan, attempts: 2},
		{name: "error after two deaths", was: history{Attempts: 3, Deaths: 2}, err: errors.New("no"), attempts: 3},
		{name: "error after nine deaths", was: history{Attempts: 10, Deaths: 9, Alone: true}, err: errors.New("no"), attempts: 3},
		{name: "postponed after nine deaths", was: history{Attempts: 10, Deaths: 9, Alone: true}, err: Postpone(0), attempts: 2},
		{name: "interrupted after nine deaths", was: history{Attempts: 10, Deaths: 9, Alone: true}, err: errors.New("no"), interrupted: true, attempts: 9, alone: true},
		{name: "last error after two deaths", was: history{Attempts: 10, Deaths: 2, Alone: true}, err: errors.New("no"), attempts: 10, dead: true},
		{name: "death before the last attempt", was: history{Attempts: 9}, err: errOrphan, attempts: 9, alone: true},
		{name: "last attempt with neighbours", was: history{Attempts: 10}, err: errOrphan, attempts: 10, alone: true},
		{name: "early attempt alone", was: history{Attempts: 3, Alone: true}, err: errOrphan, attempts: 3, alone: true},
		{name: "last attempt alone", was: history{Attempts: 10, Alone: true}, err: errOrphan, attempts: 10, dead: true},
		{name: "survived alone", was: history{Attempts: 3, Alone: true}, err: errors.New("no"), attempts: 3},
		{name: "interrupted alone", was: history{Attempts: 3, Alone: true}, err: errors.New("no"), interrupted: true, attempts: 2, alone: true},
		{name: "postponed", was: history{Attempts: 10}, err: fmt.Errorf("unknown kind: %w", Postpone(time.Hour)), attempts: 9},
		{name: "postponed alone", was: history{Attempts: 3, Alone: true}, err: Postpone(0), attempts: 2},
		{name: "last attempt postponed alone", was: history{Attempts: 10, Alone: true}, err: Postpone(0), attempts: 9, alone: true},
		{name: "postponed, but permanent", was: history{Attempts: 1}, err: errors.Join(Postpone(0), ErrPermanent), attempts: 1, dead: true},
	} {
		if s := (Queue[int]{}).setback(position{history: c.was}, c.err, c.interrupted); s.Attempts != c.attempts || s.Alone != c.alone || s.dead != c.dead {
			t.Errorf("%s: setback = %+v, want %d attempts, alone = %v, dead = %v",
				c.name, s, c.attempts, c.alone, c.dead)
		}
	}
}

// A job kills its process whenever it has neighbours, and returns when it is alone.
func TestDeathsAreBounded(t *testing.T) {
	q := Queue[int]{MaxAttempts: 25}
	for _, result := range []error{errors.New("no"), Postpone(0)} {
		var s setback
		deaths := 0
		for i := 0; i < 1000 && !s.dead; i++ {
			s.Attempts++
			err := result
			if !s.Alone {
				err = errOrphan
				deaths++
			}
			s = q.setback(position{history: s.history}, err, false)
		}
		if deaths > 2*q.MaxAttempts {
			t.Errorf("%v: %d deaths with %d attempts", result, deaths, q.MaxAttempts)
		}
	}
}

func TestTurns(t *testing.T) {
	perStep := make([]int, 6)
	for i := range 100 {
		perStep[seat{i, 100}.steps("job")]++
	}
	if want := []int{2, 4, 8, 16, 32, 38}; !slices.Equal(perStep, want) {
		t.Errorf("workers at each step: %v, want %v", perStep, want)
	}
}

func TestChooseDividesCandidates(t *testing.T) {
	byRevision := func(a, b position) int { return int(a.rev - b.rev) }
	var all []position
	for rev := range kv.Revision(10) {
		all = append(all, position{rev: rev})
	}
	for n := 1; n < 12; n++ {
		for spread := range 12 {
			chosen, rest := choose(slices.Clone(all), n, spread)
			both := slices.SortedFunc(slices.Values(slices.Concat(chosen, rest)), byRevision)
			ordered := slices.IsSortedFunc(chosen, byRevision) && slices.IsSortedFunc(rest, byRevision)
			if len(chosen) != min(n, len(all)) || int(chosen[len(chosen)-1].rev) >= n+spread || !ordered || !slices.Equal(both, all) {
				t.Fatalf("%d with a spread of %d: %v and %v", n, spread, chosen, rest)
			}
		}
	}
}

func TestOutlook(t *testing.T) {
	now := time.Unix(1000, 0)
	o := outlook{
		seat:    seat{of: 1},
		jobs:    map[string]prospect{},
		read:    now,
		horizon: now.Add(5 * time.Second),
	}
	want := func(jobs int, wait time.Duration) {
		t.Helper()
		due, got := o.next(now)
		got = min(got, o.validFor(now))
		if len(due) != jobs || got != wait {
			t.Errorf("%d jobs and %v, want %d and %v", len(due), got, jobs, wait)
		}
	}
	o.add(position{key: delayedKeys + "far", due: now.Add(time.Hour)}, now)
	want(0, 5*time.Second)
	o.add(position{key: delayedKeys + "near", due: now.Add(time.Second)}, now)
	want(0, time.Second)
	o.add(position{key: readyKeys + "by a clock that is ahead", due: now.Add(time.Hour)}, now)
	want(1, time.Second)
}

// after is a schedule that depends on where it starts. It counts its calls.
type after struct {
	d     time.Duration
	calls *int
}

func (a after) Next(t time.Time) time.Time { *a.calls++; return t.Add(a.d) }

func TestCurrentPeriod(t *testing.T) {
	now, calls := time.Date(2026, 5, 5, 12, 30, 0, 0, time.UTC), 0
	const none = time.Duration(-1)
	for _, c := range []struct {
		name          string
		s             Schedule
		recorded, ago time.Duration // before now
	}{
		{"new interval", Interval(time.Hour), none, 30 * time.Minute},
		{"new interval, just begun", Interval(time.Minute), none, 0},
		{"recorded", Interval(time.Hour), 30 * time.Minute, none},
		{"recorded a little ahead", Interval(time.Hour), -30 * time.Minute, none},
		{"recorded far ahead", Interval(time.Hour), -100 * time.Hour, 30 * time.Minute},
		{"new schedule", after{time.Hour, &calls}, none, none},
		{"missed periods", after{time.Hour, &calls}, 190 * time.Minute, 10 * time.Minute},
		{"missed for a year", after{time.Second, &calls}, 365 * 24 * time.Hour, 0},
		{"does not advance", after{0, &calls}, time.Hour, none},
	} {
		at := func(ago time.Duration) time.Time {
			if ago == none {
				return time.Time{}
			}
			return now.Add(-ago)
		}
		begin, _ := currentPeriod(c.s, origin(c.s, at(c.recorded), now), now)
		if !begin.Equal(at(c.ago)) || calls > 3*maxMissed {
			t.Errorf("%s: %v after %d calls", c.name, begin, calls)
		}
		if id := periodicID(begin); !begin.IsZero() && (len(id) != len(newID(0)) || !periodOf(id).Equal(begin)) {
			t.Errorf("%s: the ID %s has the period %v", c.name, id, periodOf(id))
		}
	}
}

type certificateError bool

func (certificateError) Error() string     { return "certificate" }
func (e certificateError) Permanent() bool { return bool(e) }

func TestPermanentErrors(t *testing.T) {
	for _, permanent := range []bool{false, true} {
		if err := notDone(fmt.Errorf("%w: %w", kv.ErrNoLeader, certificateError(permanent))); isLasting(err) != permanent {
			t.Errorf("Permanent is %v, but isLasting is not", permanent)
		}
	}
}
