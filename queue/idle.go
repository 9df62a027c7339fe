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
	read time.Time           // when the worker read the queue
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

// next returns the jobs whose turn has come, oldest first, and how long it is until any other turn.
func (o *outlook) next(now time.Time) (due []position, wait time.Duration) {
	wait = maxIdle
	for _, p := range o.jobs {
		if p.turn.After(now) {
			wait = min(wait, p.turn.Sub(now))
		} else {
			due = append(due, p.position)
		}
	}
	slices.SortFunc(due, func(a, b position) int { return cmp.Or(a.due.Compare(b.due), cmp.Compare(a.key, b.key)) })
	return due, wait
}

// validFor returns how long it is until the worker must read the queue again.
func (o *outlook) validFor(now time.Time) time.Duration {
	if len(o.jobs) > maxOutlook {
		return 0
	}
	// In case a watch has fallen silent, about one of the workers reads again in each maxIdle.
	left := maxIdle*time.Duration(o.seat.of) - now.Sub(o.read)
	if !o.horizon.IsZero() {
		left = min(left, o.horizon.Sub(now))
	}
	return max(left, 0)
}

// idle claims jobs when it is this worker's turn, for as long as the worker keeps up with them. At rev,
// all waiting jobs were in pending. It returns the jobs that are due and that it has left, or none if the
// worker must read the queue again.
func (w *worker[T]) idle(pending kv.Range, rev kv.Revision) ([]position, error) {
	o, err := w.lookAhead(w.intake, pending, rev)
	if err != nil {
		return nil, err
	}
	changes, stop := w.follow(w.intake, rev)
	defer stop()
	for w.intake.Err() == nil {
		now := time.Now()
		due, wait := o.next(now)
		valid := o.validFor(now)
		free := min(w.freeSlots(), w.batch)
		switch {
		case len(due) > 0 && free <= 0: // they would be out of date when a slot is free
			return nil, nil
		case valid == 0 || len(due) > free || len(beforeAlone(due)) < len(due):
			return due, nil
		case len(due) > 0:
			err = w.claimProspects(o, withoutTwins(due))
			if len(changes) == cap(changes) { // the watch is behind, and each further claim would add to that
				return nil, err
			}
		default:
			err = w.awaitChange(o, changes, min(wait, valid))
		}
		for n := len(changes); n > 0 && err == nil; n-- { // other workers may have taken what is due
			err = w.note(o, <-changes)
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (w *worker[T]) claimProspects(o *outlook, due []position) error {
	for _, p := range due {
		delete(o.jobs, p.key)
	}
	lost, err := w.claim(due, false)
	w.adjustSpread(lost)
	return err
}

// awaitChange notes the next change, unless that takes longer than timeout.
func (w *worker[T]) awaitChange(o *outlook, changes <-chan change, timeout time.Duration) (err error) {
	select {
	case <-time.After(timeout):
	case <-w.intake.Done():
	case <-w.rewritten:
		// A copy may have brought back jobs that this worker once ran. No other worker would take them.
		// The claim fails because of the key's new version, and recoverFrom starts them.
		_, err = w.claim(nil, false)
	case c := <-changes:
		err = w.note(o, c)
	}
	return err
}

// lookAhead reads the next delayed jobs. All workers read again at the horizon, so the more there
// are, the further they look.
func (w *worker[T]) lookAhead(ctx context.Context, pending kv.Range, rev kv.Revision) (*outlook, error) {
	o := &outlook{
		seat: *w.seat.Load(),
		step: w.step(),
		jobs: map[string]prospect{},
		read: time.Now(),
	}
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

func (w *worker[T]) step() time.Duration { return min(max(2*w.claimTime, minStep), maxStep) }

// note updates the outlook, or returns the error of the watch.
func (w *worker[T]) note(o *outlook, c change) error {
	o.seat = *w.seat.Load()
	o.step = w.step()
	now := time.Now()
	for _, e := range c.events {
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
	return c.err
}

type change struct {
	events []kv.Event
	err    error
}

// follow delivers the changes of the waiting jobs after rev, until ctx is done or stop is called.
func (w *worker[T]) follow(ctx context.Context, rev kv.Revision) (_ <-chan change, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	changes := make(chan change, maxClaims) // holds what arrives during a claim
	w.workers.Go(func() {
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
