package queue

import (
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv/kv"
)

// Every adds a job in each period, until ctx is done. Call it in all processes with the same name: only one of them adds the
// job of a period. Periods begin at multiples of their length, so those of an hour or a day begin on the hour, or at midnight UTC.
// The current period gets its job at once if it has none yet. Earlier periods in which no process ran get none.
//
// Every keeps trying while the cluster is unavailable, and returns like Work. The error is never nil.
func (q Queue[T]) Every(ctx context.Context, name string, period time.Duration, value T) error {
	if err := q.validate(); err != nil {
		return err
	}
	if name == "" || period < time.Second {
		return invalid("Every needs a name, and a period of at least a second; it has %q and %v", name, period)
	}
	var closed <-chan struct{}
	if s, ok := q.Store.(interface{ Done() <-chan struct{} }); ok {
		closed = s.Done()
	}
	for done := (time.Time{}); ctx.Err() == nil; {
		begin, pause := time.Now().Truncate(period), retryPause
		var err error
		if !begin.Equal(done) {
			_, err = q.Store.Update(ctx, func(tx *kv.Tx) error { return q.enqueueOnce(tx, name, begin, period, value) })
		}
		if isLasting(err) {
			return err
		}
		if err == nil {
			done, pause = begin, min(time.Until(begin.Add(period)), maxIdle)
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

// clockTolerance is by how much the clocks of processes may differ. A record from further ahead does not count, or one
// wrong clock could stop a periodic job for years.
const clockTolerance = time.Hour

// enqueueOnce adds the job of a period, unless that or a later one has had its job.
func (q Queue[T]) enqueueOnce(tx *kv.Tx, name string, begin time.Time, period time.Duration, value T) error {
	own := tx.For(q.Store).Sub(q.Prefix)
	item, err := own.Get(everyKeys + name)
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return err
	}
	latest, _ := time.Parse(stampLayout, string(item.Value))
	if !latest.Before(begin) && latest.Sub(begin) <= period+clockTolerance {
		return nil
	}
	if _, err := q.EnqueueIn(tx, value); err != nil {
		return err
	}
	return own.Set(everyKeys+name, []byte(stamp(begin)))
}
