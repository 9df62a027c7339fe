package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/queue"
)

// Weekly returns a schedule for Queue.Repeat with one period in each week, which begins when the
// clocks in loc show that day and time. That also holds in a week in which they change. The schedule
// of a cron library can take the place of weekly.
func Weekly(day time.Weekday, hour, minute int, loc *time.Location) queue.Schedule {
	return queue.InZone(weekly{day, hour, minute}, loc)
}

// weekly is like the cron line "MINUTE HOUR * * DAY". It knows only UTC, as InZone requires.
type weekly struct {
	day    time.Weekday
	hour   int
	minute int
}

func (w weekly) Next(t time.Time) time.Time {
	next := time.Date(t.Year(), t.Month(), t.Day()+int(w.day-t.Weekday()), w.hour, w.minute, 0, 0, time.UTC)
	if !next.After(t) {
		return next.AddDate(0, 0, 7)
	}
	return next
}

// Once runs a task that is due at a certain time. All members call Once at that time. One of them
// runs the task while the others wait. If that member dies, the next one runs the task. Once returns
// ErrTooOld if the task was due so long ago that it cannot tell whether it has run.
//
// If a write is refused, Once returns the error. If Once could not take the lock, the task has not run in this call. If it
// could not set the key done, the task has run, and runs again in each further call until that key is set. So Once means at
// least once, provided that you repeat a call that fails.
func Once(ctx context.Context, db replkv.KV, s *concurrency.Session, task string, due time.Time, run func(context.Context) error) error {
	done := "cron/" + task + "/" + due.UTC().Format(time.RFC3339)
	return concurrency.NewMutex(s, "locks/"+task).Do(ctx, func(ctx context.Context, _ concurrency.Token) error {
		_, err := db.Get(ctx, done)
		if !errors.Is(err, replkv.ErrNotFound) {
			return err // nil: another member has run it
		}
		if time.Since(due) > 23*time.Hour { // the key may have expired
			return ErrTooOld
		}
		if err := run(ctx); err != nil { // ctx is canceled if this member may have lost the lock
			return err
		}
		_, err = db.Set(ctx, done, nil, replkv.TTL(24*time.Hour))
		return err
	})
}
