package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file moves waiting jobs to a worker, and finds out what a claim with an unknown outcome has done.

// maxClaims is how many jobs one transaction claims, and how many it removes. A worker uses fewer if the
// store has lower limits.
const maxClaims = 64

// failedClaim is the error of a claim that has started no job. The worker must pass it to recoverFrom.
type failedClaim struct {
	jobs       int
	piggybacks int
	cause      error // nil if the queue is paused, or the worker's key has been written
}

func (f *failedClaim) Error() string { return fmt.Sprintf("claim %d jobs: %v", f.jobs, f.cause) }

// claim moves the jobs that are still waiting to this worker, and starts them. It returns how many had
// gone. jobs must have no twins. more promises that another claim follows as soon as a slot is free.
func (w *worker[T]) claim(jobs []position, more bool) (lost int, _ error) {
	claimed := make([]position, len(jobs))
	for i, p := range jobs {
		claimed[i] = w.claimOf(p)
	}
	began := time.Now()
	res, err := w.sendClaim(jobs, claimed, more)
	if err != nil {
		return 0, err
	}
	w.seen = res.Revision
	w.claimTime = (w.claimTime + min(time.Since(began), maxStep)) / 2
	nextSucceeded := func() bool {
		step := res.Results[0]
		res.Results = res.Results[1:]
		return succeeded(step)
	}
	for _, p := range claimed {
		won := nextSucceeded()
		blocked := isUnique(p.id) && nextSucceeded()
		held := isGrouped(p.id) && nextSucceeded()
		switch {
		case won:
			p.rev = res.Revision
			w.start(p)
		case blocked:
			w.workers.Go(func() {
				w.retry(w.intake, func(ctx context.Context) error { return w.passTurn(ctx, p.id, 0) })
			})
		case !held:
			lost++
		}
	}
	return lost, nil
}

// sendClaim runs claimTxn, together with the removals that wait for it. The result has only the steps of claimTxn.
func (w *worker[T]) sendClaim(jobs, claimed []position, more bool) (kv.TxnResult, error) {
	ctx, cancel := endsAfter(w.intake, graceTime)
	defer cancel()
	next := 0
	if more {
		next = w.removals
	}
	steps := w.acceptPiggybacks(next)
	txn := w.claimTxn(jobs, claimed, false)
	own := len(txn.Then)
	for _, step := range steps {
		txn.Then = append(txn.Then, kv.TxnOp(step.txn))
	}
	res, err := w.keys.Txn(ctx, txn)
	if errors.Is(err, kv.ErrQuota) || (errors.Is(err, kv.ErrTooLarge) && len(jobs) == 1 && len(steps) == 0) {
		w.answer(steps, nil)
		steps = nil
		res, err = w.keys.Txn(ctx, w.claimTxn(jobs, claimed, true))
	}
	if err != nil || !res.Succeeded || len(res.Results) != own+len(steps) {
		w.answer(steps, nil)
		return res, &failedClaim{
			jobs:       len(jobs),
			piggybacks: len(steps),
			cause:      err,
		}
	}
	w.answer(steps, res.Results[own:])
	res.Results = res.Results[:own]
	return res, nil
}

// claimOf returns where a waiting job is once this worker has claimed it, except for the revision.
func (w *worker[T]) claimOf(p position) position {
	p.Attempts++
	p.Since = time.Now().UnixMilli()
	p.Blocked = false
	p.Claimed = w.lease == 0
	if p.Claimed {
		p.key = p.nextKey(leaselessClaim)
	} else {
		p.key = runningKeys + w.name + "/" + p.id
	}
	return p
}

// claimTxn returns a transaction with a step that claims each job. For a unique job, another one
// follows that blocks it, and for a job of a group, one that holds it. If full is true, it writes only what a full store admits.
func (w *worker[T]) claimTxn(waiting, claimed []position, full bool) (txn kv.Txn) {
	txn.If = []kv.Compare{kv.Absent(pausedKeys)}
	if w.lease != 0 {
		txn.If = append(txn.If, w.unfenced())
	}
	for i, from := range waiting {
		to := claimed[i]
		if full {
			from.history = from.shortened()
			to.history = to.shortened()
		}
		claim := from.leave(to.setOp(to.key))
		switch {
		case isUnique(from.id):
			txn.Then = append(txn.Then, kv.TxnOp(from.takeTurn(claim, to.key, full)), kv.TxnOp(from.block()))
		case isGrouped(from.id):
			claim.If = append(claim.If, kv.Absent(pauseKey(from.id)))
			txn.Then = append(txn.Then, kv.TxnOp(claim), kv.TxnOp(from.hold()))
		default:
			txn.Then = append(txn.Then, kv.TxnOp(claim))
		}
	}
	return txn
}

// recoverFrom starts the jobs that a failed claim may have given to this worker. No other worker
// would take them while this one is alive. It returns an error only if the worker is stopping.
func (w *worker[T]) recoverFrom(failed *failedClaim) error {
	err := failed.cause
	tooLarge := errors.Is(err, kv.ErrTooLarge)
	switch {
	case failed.piggybacks > 0 && errors.Is(err, kv.ErrInvalidArgument):
		return nil // steps can contradict each other if a job exists twice, as after a copy
	case failed.piggybacks > 0 && tooLarge:
		w.removals = failed.piggybacks / 2
		return nil
	case failed.jobs > 1 && tooLarge:
		w.batch = failed.jobs / 2
		return nil
	case err == nil || failed.jobs == 0:
		w.retry(w.intake, w.q.awaitResume)
	}
	var stopping error
	if err != nil { // otherwise a pause has ended, or Abort has written the worker's key
		stopping = w.pause(w.intake, err)
	}
	if stopping != nil || w.lease == 0 || errors.Is(err, kv.ErrQuota) {
		return stopping
	}
	ctx, cancel := w.withGrace() // even if the lease is in doubt: the jobs then go back, and no attempt counts
	defer cancel()
	if err := w.fence(ctx); err != nil {
		return err
	}
	w.mu.Lock()
	known := maps.Clone(w.running) // before the read, because jobs may end during it
	w.mu.Unlock()
	return w.retry(ctx, func(ctx context.Context) error {
		rev, err := w.q.revision(ctx) // includes the fence, and the end of each job that known lacks
		if err != nil {
			return err
		}
		claimed, err := w.q.list(ctx, kv.Prefix(runningKeys+w.name+"/"), kv.AtLeast(rev))
		for _, p := range claimed {
			if known[p.attempt()] == nil {
				w.start(p)
			}
		}
		return err
	})
}

// unfenced holds until the next fence, or until the worker's lease ends.
func (w *worker[T]) unfenced() kv.Compare {
	return kv.Compare{Range: kv.Key(workerKeys + w.name), Target: kv.TargetVersion, Is: kv.Equal, Number: w.version}
}

// fence creates the worker's key, or raises its version. After that, no earlier claim can take
// effect.
func (w *worker[T]) fence(ctx context.Context) error {
	host, _ := os.Hostname() // the process ID alone still helps
	set := kv.SetOp(workerKeys+w.name, fmt.Append(nil, host, ":", os.Getpid()))
	set.Lease = w.lease
	var refused error
	err := w.retry(ctx, func(ctx context.Context) error {
		began := time.Now()
		txn := kv.Txn{If: []kv.Compare{w.unfenced()}, Then: []kv.Op{set}}
		if err := w.commit(ctx, txn); errors.Is(err, kv.ErrQuota) { // the next worker goes without a lease
			refused = err
			return w.pause(w.intake, err)
		} else if err != nil {
			return err
		}
		w.claimTime = min(time.Since(began), maxStep) // the first estimate
		// A wrapper of the store could make a Get stale.
		items, err := w.keys.GetMany(ctx, workerKeys+w.name)
		if err != nil {
			return err
		}
		item := items[workerKeys+w.name]
		w.version, w.seen = item.Version, item.ModRevision
		if w.version == 0 { // the next try creates the key again, or finds that the lease has ended
			return kv.ErrNotFound
		}
		return nil
	})
	return cmp.Or(err, refused)
}
