package queue

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/replkv/replkv/kv"
)

// This file decides which jobs a worker claims next.
//
// A worker reads more due jobs than it has room for, and keeps the rest as candidates for its next
// claims. That does not change the order, because a job that becomes due later is younger than all of
// them. A candidate is not reserved. If it has moved, its claim fails, and the worker reads again.

const (
	maxSpread = 512 // see choose
	maxAhead  = 512 // limits the candidates that a worker reads in advance
)

// dispatch waits until there are jobs, and tries to start some. It returns an error only if the
// worker is stopping.
func (w *worker[T]) dispatch() error {
	err := w.takeJobs()
	w.refusePiggybacks()
	if failed, ok := errors.AsType[*failedClaim](err); ok {
		return w.recoverFrom(failed)
	}
	if err != nil && w.intake.Err() == nil {
		return w.pause(w.intake, err)
	}
	return kv.Ended(w.intake)
}

// takeJobs reads the queue once, and starts jobs until it has to read again.
func (w *worker[T]) takeJobs() error {
	n := min(w.free(), w.batch)
	if n == 0 {
		return nil
	}
	if suspect := w.suspect; suspect != nil {
		w.suspect = nil
		return w.claimAlone(*suspect)
	}
	// A stale read saves a round trip, and does no harm: claims have conditions, and the watch
	// begins at rev.
	rev := w.seen
	over, pending := delays()
	due, err := w.q.due(w.intake, over, n+w.spread+w.ahead, &rev)
	if err == nil && len(due) == 0 {
		due, err = w.idle(pending, rev)
	}
	if err != nil || len(due) == 0 {
		return err
	}
	if due[0].Alone {
		return w.claimAlone(due[0])
	}
	return w.workOff(beforeAlone(due))
}

// due returns up to n jobs that are ready, or whose delay is in over, oldest first. It reads at rev or
// later, and sets rev to the revision at which it has read the ready ones.
func (q Queue[T]) due(ctx context.Context, over kv.Range, n int, rev *kv.Revision) ([]position, error) {
	ready, err := q.list(ctx, kv.Prefix(readyKeys), kv.Limit(n), kv.AtLeast(*rev), kv.ReadAt(rev))
	if err != nil {
		return nil, err
	}
	due, err := q.list(ctx, over, kv.Limit(n), kv.AtLeast(*rev))
	if err != nil || len(due) == 0 {
		return ready, err
	}
	due = append(due, ready...)
	slices.SortStableFunc(due, func(a, b position) int { return a.due.Compare(b.due) })
	return due[:min(n, len(due))], nil
}

// workOff claims the candidates as slots become free, until a claim is lost.
func (w *worker[T]) workOff(candidates []position) error {
	taken := 0
	defer func() { w.ahead = min(2*taken, maxAhead) }()
	for len(candidates) > 0 {
		n := min(w.free(), w.batch)
		fresh := taken == 0
		if n == 0 || !fresh && !w.worthGuessing() {
			return nil
		}
		var jobs []position
		jobs, candidates = choose(candidates, n, w.spread)
		jobs = withoutTwins(jobs)
		lost, err := w.claim(jobs, len(candidates) > 0)
		if err != nil {
			return err
		}
		// An old candidate may have gone long ago, which says nothing about contention.
		if fresh || lost == 0 {
			w.adjustSpread(lost)
		}
		taken += len(jobs) - lost
		if lost > 0 {
			return nil
		}
	}
	return nil
}

// worthGuessing reports whether to claim old candidates rather than read again. If another worker has
// taken them, the claim is a wasted write, unless it also removes a finished job.
func (w *worker[T]) worthGuessing() bool { return w.seat.Load().of == 1 || w.hasPiggybacks() }

// choose picks n jobs at random among the first n+spread, and keeps their order. It overwrites due.
func choose(due []position, n, spread int) (chosen, rest []position) {
	window := min(n+spread, len(due))
	kept := window // the jobs that were not chosen move to the end of the window
	for i := window - 1; i >= 0; i-- {
		if rand.IntN(i+1) < n-len(chosen) {
			chosen = append(chosen, due[i])
			continue
		}
		kept--
		due[kept] = due[i]
	}
	slices.Reverse(chosen)
	return chosen, due[kept:]
}

// adjustSpread lets spread grow while other workers take the same jobs. It falls to 0 for a worker that
// is alone.
func (w *worker[T]) adjustSpread(lost int) {
	if lost > 0 {
		w.spread = min(w.spread+w.spread/4+lost, maxSpread)
	} else {
		w.spread = w.spread * 7 / 8
	}
}
