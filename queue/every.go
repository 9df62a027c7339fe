package queue

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/replkv/replkv/kv"
)

// Every adds a job in each period, until ctx is done. Call it in all processes with the same name:
// only one of them adds the job of a period. Periods begin at multiples of their length, so those
// of an hour or a day begin on the hour, or at midnight UTC. The current period gets its job at
// once if it has none yet. Earlier periods in which no process ran get none.
//
// Every keeps trying while the cluster is unavailable, and returns like Work. The error is never
// nil. It is short for Repeat with an Interval.
func (q Queue[T]) Every(ctx context.Context, name string, period time.Duration, value T) error {
	return q.Repeat(ctx, name, Interval(period), value)
}

// RepeatOption is an option for Repeat.
type RepeatOption func(*repetition)

// SkipUnfinished gives a period no job if the latest job with this name still waits or runs. A dead
// letter counts as finished.
func SkipUnfinished() RepeatOption { return func(r *repetition) { r.skip = true } }

type repetition struct {
	name     string
	schedule Schedule
	skip     bool
	bare     bool // the limits of the store leave no room for streaks
}

// Repeat is like Every, for any Schedule. It computes each period from the one before, which is in
// the store, so all processes agree. Of the periods that began while no process ran, only the
// latest gets a job. A new name gets its first job when the next period begins, or at once with an
// Interval.
//
// You can change the schedule of a name. The latest job of the old schedule then counts for the next
// period of the new one, if that begins less than half a period later. The shorter of the two
// schedules' periods applies. With Daily, the job of a daily schedule also counts for its whole local
// day. So if a nightly job has run at 01:00, and you move it to 02:00, it next runs in the following
// night. This also holds while processes with the old schedule still run.
//
// If a clock was only a little ahead, its jobs count, and the schedule waits until their periods
// have passed. That takes at most an hour and two periods.
//
// If a clock is ahead by more than an hour and one or two periods, each clock adds jobs for the
// periods that it shows, unless they have had one. That holds while the one that is ahead keeps
// calling Repeat, and the others agree to within half a minute. Once it has stopped or been
// corrected, and Repeat has run for three minutes, each further period gets a job, even if it has
// had one too early. Repeat cannot tell this from a lone process whose clock has gone back. So that
// one repeats the periods that begin more than 90 seconds later, or a period and a half if that is
// shorter. A period that has had a job too early gets no other if the correction falls into it, or
// if Repeat did not run during the period before it, because both look like a start with an old time.
// All this needs one more key, of about 1 KiB. If the store's limits are too low for that, clocks
// that disagree can repeat or miss periods, and a changed schedule can repeat a job.
//
// Repeat returns kv.ErrInvalidArgument when the schedule has no further period.
func (q Queue[T]) Repeat(ctx context.Context, name string, s Schedule, value T, opts ...RepeatOption) error {
	r := repetition{name: name, schedule: s}
	for _, opt := range opts {
		opt(&r)
	}
	if err := q.validate(); err != nil {
		return err
	}
	if err := r.validate(); err != nil {
		return err
	}
	var closed <-chan struct{}
	if s, ok := q.Store.(interface{ Done() <-chan struct{} }); ok {
		closed = s.Done()
	}
	for ctx.Err() == nil {
		var now, next time.Time
		_, err := q.Store.Update(ctx, func(tx *kv.Tx) (err error) {
			now = time.Now().UTC()
			next, err = q.advance(tx, r, now, value)
			return err
		})
		pause := min(time.Until(next), maxIdle)
		switch {
		case errors.Is(err, kv.ErrTooLarge) && !r.bare:
			r.bare = true
			pause = 0
		case isLasting(err):
			return err
		case err != nil:
			pause = retryPause
		case !next.After(now):
			return invalid("the schedule of %q has no period after %v: Next has returned %v", name, now, next)
		}
		select {
		case <-time.After(pause):
		case <-closed:
			return notDone(kv.ErrClosed)
		case <-ctx.Done():
		}
	}
	return kv.Ended(ctx)
}

func (r repetition) validate() error {
	if r.name == "" {
		return invalid("a periodic job needs a name")
	}
	switch s := r.schedule.(type) {
	case nil:
		return invalid("the periodic job %q has no schedule", r.name)
	case Interval:
		if time.Duration(s) < time.Second {
			return invalid("the periodic job %q needs a period of at least a second; it has %v", r.name, time.Duration(s))
		}
	case daily:
		if s.err != nil {
			return invalid("the periodic job %q: %v", r.name, s.err)
		}
	case zoned:
		if s.loc == nil {
			return invalid("the periodic job %q: the location of InZone is nil", r.name)
		}
		r.schedule = s.readings
		return r.validate()
	}
	return nil
}

// advance records the current period and adds its job, unless that period has been handled. It
// returns when the next one begins.
func (q Queue[T]) advance(tx *kv.Tx, r repetition, now time.Time, value T) (next time.Time, err error) {
	own := tx.For(q.Store).Sub(q.Prefix)
	keys := []string{everyKeys + r.name}
	if !r.bare {
		keys = append(keys, streaksKey(r.name))
	}
	items, err := own.GetMany(keys...)
	if err != nil {
		return next, err
	}
	recorded, _ := time.Parse(stampLayout, string(items[everyKeys+r.name].Value))
	before := streaksOf(items[streaksKey(r.name)].Value, recorded)
	after, due, next := before.advance(r.schedule, now)
	after.setJobEnd(before.jobEnd())
	if !due.IsZero() {
		needed, err := r.needsJob(own, due, next, before.jobEnd())
		if needed {
			after.setJobEnd(next)
			err = q.addPeriodic(tx, r.name, due, value)
		}
		if err != nil {
			return next, err
		}
	}
	if after.recorded().Equal(recorded) {
		return next, nil
	}
	raw, err := json.Marshal(after)
	if err == nil && !r.bare {
		err = own.Set(streaksKey(r.name), raw)
	}
	if err != nil {
		return next, err
	}
	return next, own.Set(everyKeys+r.name, []byte(stamp(after.recorded())))
}

// needsJob reports whether the period from begin to next gets a job, given the latest job with this
// name. jobEnd is when the period of that job ends.
func (r repetition) needsJob(own *kv.Tx, begin, next, jobEnd time.Time) (bool, error) {
	if r.bare && !r.skip { // the limits may leave no room for another read
		return true, nil
	}
	latest, err := own.Get(latestKeys + r.name)
	if errors.Is(err, kv.ErrNotFound) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	id := string(latest.Value)
	if (jobPeriod{begin: periodOf(id), end: jobEnd}).covers(r.schedule, begin, next) {
		return false, nil
	}
	if !r.skip {
		return true, nil
	}
	return finished(own, id)
}

func (q Queue[T]) addPeriodic(tx *kv.Tx, name string, begin time.Time, value T) error {
	id, err := q.add(tx, periodicID(begin), value)
	if err != nil {
		return err
	}
	return tx.For(q.Store).Sub(q.Prefix).Set(latestKeys+name, []byte(id))
}

// finished reports whether a job neither waits nor runs.
func finished(own *kv.Tx, id string) (bool, error) {
	_, err := own.Get(valueKeys + id)
	if errors.Is(err, kv.ErrNotFound) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	if _, err = own.Get(deadKeys + id); errors.Is(err, kv.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
