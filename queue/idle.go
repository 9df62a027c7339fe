package queue

import (
	"cmp"
	"context"
	"hash/crc32"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file lets idle workers take turns. Each follows the waiting jobs with one watch. Two try to
// claim a job at once, four more after a step, then eight, and so on. Most see the job go before
// their turn, and make no call. A line of idle workers in the store would spare the steps past busy
// ones. But it would cost writes for each job, and a dead worker at its head would hold up the
// queue.

const (
	// A step is twice the time of a claim, within these limits.
	minStep, maxStep = 10 * time.Millisecond, 250 * time.Millisecond
	// maxIdle limits how long a process sleeps without looking at its clock, which may be set
	// forward.
	maxIdle = time.Minute
	// An idle worker reads at least minOutlook delayed jobs ahead, and keeps at most maxOutlook
	// jobs in mind.
	minOutlook, maxOutlook = 16, 1024
)

// seat is a worker's place among all workers of the queue.
type seat struct{ index, of int }

// seatOf returns the seat of a worker. One without a lease is not among them, and waits for nobody.
func seatOf(name string, workers map[string]bool) *seat {
	if !workers[name] {
		return &seat{of: 1}
	}
	s := &seat{of: len(workers)}
	for other := range workers {
		if other < name {
			s.index++
		}
	}
	return s
}

// steps returns how long the worker leaves a job to others. The order differs from job to job,
// which spreads the load.
func (s seat) steps(id string) int {
	rank := (uint(s.index) + uint(crc32.ChecksumIEEE([]byte(id))>>1)) % uint(s.of)
	return bits.Len(rank+2) - 2
}

// outlook is what an idle worker knows of the waiting jobs.
type outlook struct {
	seat seat
	step time.Duration
	jobs map[string]prospect // by key
	// horizon is zero if jobs is complete. Otherwise it lacks jobs that are due at this time or
	// later.
	horizon time.Time
}

type prospect struct {
	position
	turn time.Time // when this worker tries to claim it
}

func (o *outlook) add(p position, now time.Time) {
	from := now // a ready job does not wait for a clock
	if strings.HasPrefix(p.key, delayedKeys) && p.due.After(now) {
		if from = p.due; !o.horizon.IsZero() && from.After(o.horizon) {
			return
		}
	}
	o.jobs[p.key] = prospect{p, from.Add(time.Duration(o.seat.steps(p.id)) * o.step)}
}

// next returns the jobs whose turn has come, oldest first. If there are none, it returns how long
// to wait. That is 0 if the worker must read the queue again.
func (o *outlook) next(now time.Time) (due []position, wait time.Duration) {
	wait = maxIdle
	if !o.horizon.IsZero() {
		wait = min(wait, o.horizon.Sub(now))
	}
	for _, p := range o.jobs {
		wait = min(wait, p.turn.Sub(now))
		if !p.turn.After(now) {
			due = append(due, p.position)
		}
	}
	slices.SortFunc(due, func(a, b position) int { return cmp.Or(a.due.Compare(b.due), cmp.Compare(a.key, b.key)) })
	if len(o.jobs) > maxOutlook {
		return due, 0
	}
	return due, max(wait, 0)
}

// idle waits until it is this worker's turn for some jobs, and returns them. At rev, all waiting
// jobs were in pending. It returns none if the worker must read the queue again.
func (w *worker[T]) idle(ctx context.Context, pending kv.Range, rev kv.Revision) ([]position, error) {
	o, err := w.lookAhead(ctx, pending, rev)
	if err != nil {
		return nil, err
	}
	changes, stop := w.follow(ctx, rev)
	defer stop()
	for began := time.Now(); ; {
		due, wait := o.next(time.Now())
		// In case a watch has fallen silent, the workers read the queue again: about one of them in
		// each maxIdle.
		if wait = min(wait, maxIdle*time.Duration(w.seat.Load().of)-time.Since(began)); wait <= 0 {
			return due, nil
		}
		select {
		case <-time.After(wait):
		case <-w.rewritten:
			// A copy may have brought back jobs that this worker once ran. No other worker would take them.
			// The claim fails because of the key's new version, and claimFailed starts them.
			return nil, w.claim(nil)
		case c, ok := <-changes:
			if !ok || c.err != nil {
				return nil, c.err
			}
			if err := w.note(o, c.events); err != nil {
				return nil, err
			}
		}
	}
}

// lookAhead reads the next delayed jobs. All workers read again at the horizon, so the more there
// are, the further they look.
func (w *worker[T]) lookAhead(ctx context.Context, pending kv.Range, rev kv.Revision) (*outlook, error) {
	o := &outlook{seat: *w.seat.Load(), step: min(max(2*w.claimTime, minStep), maxStep), jobs: map[string]prospect{}}
	limit := min(minOutlook+2*o.seat.of, maxOutlook/2)
	delayed, err := w.q.list(ctx, pending.Before(lineKeys), kv.Limit(limit), kv.AtLeast(rev))
	if len(delayed) == limit {
		o.horizon = delayed[limit-1].due
	}
	now := time.Now()
	for _, p := range delayed {
		o.add(p, now)
	}
	return o, err
}

func (w *worker[T]) note(o *outlook, events []kv.Event) error {
	o.seat = *w.seat.Load()
	now := time.Now()
	for _, e := range events {
		if e.Kind == kv.EventDelete || inLine(e.Item.Key) {
			delete(o.jobs, e.Item.Key)
			continue
		}
		p, err := w.q.parse(e.Item)
		if err != nil {
			return err
		}
		o.add(p, now)
	}
	return nil
}

type change struct {
	events []kv.Event
	err    error
}

// follow delivers the changes of the waiting jobs after rev, until ctx is done or stop is called.
func (w *worker[T]) follow(ctx context.Context, rev kv.Revision) (_ <-chan change, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	changes := make(chan change)
	w.workers.Go(func() {
		defer close(changes)
		for c, err := range w.keys.Watch(ctx, kv.Prefix(waitingKeys), kv.AfterRevision(rev)) {
			select {
			case changes <- change{c.Events, err}:
			case <-ctx.Done():
				return
			}
		}
	})
	return changes, cancel
}
