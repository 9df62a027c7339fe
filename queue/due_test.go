package queue_test

import (
	"testing"
	"time"

	"github.com/replkv/replkv/queue"
)

func TestJobIsDueExactlyAfterItsDelay(t *testing.T) {
	onBoth(t, func(t *testing.T, q jobs) {
		time.Sleep(123456 * time.Nanosecond)
		enqueue(t, q, "reminder", queue.Delay(time.Second))
		time.Sleep(time.Second - 1)
		for _, want := range []queue.Counts{{Delayed: 1}, {Ready: 1}} {
			if got, err := q.Counts(t.Context()); got != want || err != nil {
				t.Errorf("the counts around the due time are %+v, %v; want %+v", got, err, want)
			}
			time.Sleep(time.Nanosecond)
		}
	})
}

func TestNewJobDoesNotOvertakeAMovedOne(t *testing.T) {
	for _, pause := range []time.Duration{0, 10 * time.Microsecond} {
		onBoth(t, func(t *testing.T, q jobs) {
			id := enqueue(t, q, "moved", queue.Delay(time.Hour))
			time.Sleep(pause)
			must(t, q.Reschedule(t.Context(), id, 0))
			time.Sleep(pause)
			enqueue(t, q, "new")
			d := newDiary()
			defer work(t, q, 1, d.note)()
			wantCounts(t, q, queue.Counts{})
			d.want(t, "moved#1@0 new#1@0")
		})
	}
}
