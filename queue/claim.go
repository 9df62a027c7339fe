package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/replkv/replkv/kv"
)

const (
	maxClaims = 64  // jobs that one transaction claims; fewer if the store has lower limits
	maxSpread = 512 // see choose
)

// dispatch waits until there are jobs, and tries to start some. It returns an error only if the
// worker is stopping.
func (w *worker[T]) dispatch() error {
	n := min(w.free(), w.batch)
	var jobs []position
	err := w.retry(w.intake, func(ctx context.Context) error {
		// A stale read saves a round trip, and does no harm: claims have conditions, and the watch
		// begins at rev.
		rev := w.seen
		over, pending := delays()
		due, err := w.q.due(ctx, over, n+w.spread, &rev)
		jobs = choose(due, n)
		if err != nil || len(due) > 0 {
			return err
		}
		due, err = w.idle(ctx, pending, rev)
		jobs = due[:min(len(due), w.free(), w.batch)]
		return err
	})
	if err != nil || len(jobs) == 0 {
		return err
	}
	if jobs[0].Alone {
		return w.claimAlone(jobs[0])
	}
	return w.claim(slices.DeleteFunc(jobs, func(p position) bool { return p.Alone }))
}

// due returns up to n jobs that are ready, or whose delay is in over, oldest first. It reads at rev or
// later, and sets rev to the revision at which it has read the ready ones.
func (q Queue[T]) due(ctx context.Context, over kv.Range, n int, rev *kv.Revision) ([]position, error) {
	ready, err := q.list(ctx, kv.Prefix(readyKeys), kv.Limit(n), kv.AtLeast(*rev), kv.ReadAt(rev))
	if err != nil {
		return nil, err
	}
	due, err := q.list(ctx, over, kv.Limit(n), kv.AtLeast(*rev))
	if err != nil {
		return nil, err
	}
	due = append(due, ready...)
	slices.SortStableFunc(due, func(a, b position) int { return a.due.Compare(b.due) })
	return due[:min(n, len(due))], nil
}

// choose picks n jobs at random, and keeps their order. A worker looks at spread more jobs than it
// needs. spread grows while other workers take the same jobs, and is 0 for a worker that is alone.
func choose(due []position, n int) (out []position) {
	for i, p := range due {
		if rand.IntN(len(due)-i) < n-len(out) {
			out = append(out, p)
		}
	}
	return out
}

// claim moves the jobs that are still waiting to this worker, and starts them.
func (w *worker[T]) claim(jobs []position) error {
	ctx, cancel := endsAfter(w.intake, graceTime)
	defer cancel()
	jobs = withoutTwins(jobs)
	claimed := make([]position, len(jobs))
	for i, p := range jobs {
		claimed[i] = w.claimOf(p)
	}
	began := time.Now()
	txn := w.claimTxn(jobs, claimed, false)
	res, err := w.keys.Txn(ctx, txn)
	if errors.Is(err, kv.ErrQuota) || (errors.Is(err, kv.ErrTooLarge) && len(jobs) == 1) {
		res, err = w.keys.Txn(ctx, w.claimTxn(jobs, claimed, true))
	}
	if !res.Succeeded && (err == nil || len(jobs) == 0) { // no job was claimed
		w.retry(w.intake, w.q.awaitResume)
	}
	if err != nil || !res.Succeeded || len(res.Results) != len(txn.Then) {
		return w.claimFailed(len(jobs), err)
	}
	w.seen, w.claimTime = res.Revision, (w.claimTime+min(time.Since(began), maxStep))/2
	nextSucceeded := func() bool {
		step := res.Results[0]
		res.Results = res.Results[1:]
		return succeeded(step)
	}
	lost := 0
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
	if lost > 0 {
		w.spread = min(w.spread+w.spread/4+lost, maxSpread)
	} else {
		w.spread = w.spread * 7 / 8
	}
	return nil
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

// claimFailed starts the jobs that a failed claim may have given to this worker. No other worker
// would take them while this one is alive.
func (w *worker[T]) claimFailed(n int, err error) error {
	if n > 1 && errors.Is(err, kv.ErrTooLarge) {
		w.batch = n / 2
		return nil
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
		claimed, err := w.q.list(ctx, kv.Prefix(runningKeys+w.name+"/"), kv.AtLeast(w.seen)) // includes the fence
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
