package queue

import (
	"context"
	"slices"
	"time"
)

// This file finds the job that kills its process. Nobody can tell it from its neighbours, so each
// of them runs alone.

// afterDeath judges an attempt whose worker has died. That is usually not the fault of any job, and
// a rollout can kill a long job several times. So a job runs alone only for its last attempt, unless
// an older release has marked it sooner. Only a death without neighbours makes a dead letter.
func afterDeath(h history, maxAttempts int) (alone, dead bool) {
	if h.Alone && h.Attempts >= maxAttempts {
		return false, true
	}
	return h.Alone || h.Attempts >= maxAttempts-1, false
}

// maxChargedDeaths is how many deaths in a row still count once a job has outlived an attempt.
const maxChargedDeaths = 2

// acquitted returns the history of a job whose function has returned by itself. The job may merely
// have run beside one that kills its process, so it gets back most of the attempts that deaths took.
// It may also kill the process whenever it has neighbours, so it gets at most maxAttempts in all.
func (h history) acquitted(maxAttempts int) history {
	refund := max(min(h.Deaths-maxChargedDeaths, maxAttempts-h.Refunded), 0)
	h.Attempts -= refund
	h.Refunded += refund
	h.Deaths = 0
	return h
}

// timeout is how long a busy worker takes no jobs, in order to run one alone. It grows until it
// exceeds the time that jobs take.
func timeout(waits int) time.Duration { return 30 * time.Second << min(max(waits, 0), 12) }

// claimAlone starts a job once no other one is running.
//
// A busy worker first sets the job aside by delaying it, so that the other workers need not run dry
// as well. It does not claim it yet: the job would get the blame if a neighbour killed the process.
// If the neighbours take too long, the worker goes on, and the job becomes due again by itself.
func (w *worker[T]) claimAlone(p position) error {
	age, busy := w.busyFor()
	if !busy {
		_, err := w.claim([]position{p}, false)
		return err
	}
	wait, aside := timeout(p.Waits), p
	aside.key = p.nextKey(2 * wait)
	aside.Waits = p.Waits + 1
	aside.Claimed = false
	aside.Blocked = false
	res, err := w.move(w.intake, p, aside.key, aside.history)
	if err != nil {
		return err
	}
	w.seen, aside.rev = res.Revision, res.Revision
	if !res.Succeeded || age > wait { // a job that has run for so long is unlikely to end in time
		return nil
	}
	until := w.intake
	if w.lease == 0 { // its intake ends after leaselessShift, and the next worker would fill the slots again
		until = w.taking
	}
	ctx, cancel := context.WithTimeout(until, wait)
	defer cancel()
	if w.awaitSlots(ctx, w.slots) > 0 {
		w.suspect = &aside
	}
	return nil
}

// beforeAlone returns the jobs up to the first one that must run alone.
func beforeAlone(jobs []position) []position {
	if i := slices.IndexFunc(jobs, func(p position) bool { return p.Alone }); i >= 0 {
		return jobs[:i]
	}
	return jobs
}
