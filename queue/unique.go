package queue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file merges the requests that have the same key of Unique, and runs their jobs one at a
// time. Jobs with the same key are twins.

// Unique adds the job only if no job with the same key is waiting. Otherwise Enqueue returns the ID
// of that job, which keeps its value, and its delay or backoff. A job that is running does not
// count, and neither does a dead letter. So an attempt always begins after the call, and the job
// should read its data when it runs. The key must not be empty.
//
// Jobs with the same key do not run at the same time, except after Abort, and in the cases in which
// one job can run twice at once, such as a stalled worker. A job that waits for another one counts as
// delayed. After a failed attempt or a Retry, several jobs with a key can wait, and they run in any order.
//
// Each job that waits for another one costs about one write a minute. So if a key has many dead
// letters, Retry one and Discard the rest. If a worker dies after Finish, the next job with that key
// can begin a minute late, and a small key stays below the queue's "unique/" until workers run more
// unique jobs. Transactions that call EnqueueIn with one busy key conflict and run again, which can
// take seconds with dozens of callers.
//
// The caller must be allowed to read the queue's "waiting/", and to read and write its "unique/". If
// a caller of Retry or Reschedule may not write the latter, the job does not count as waiting until
// its next attempt.
//
// If you also pass Dedup, that is checked first, and can drop the request.
func Unique(key string) Option {
	return func(o *options) {
		o.unique = true
		o.uniqueKey = key
	}
}

// UniqueID returns the ID that Enqueue would return for a key of Unique, for example to cancel that
// job. It returns kv.ErrNotFound if no job with the key is waiting.
func (q Queue[T]) UniqueID(ctx context.Context, key string) (string, error) {
	if err := q.validate(); err != nil {
		return "", err
	}
	if key == "" {
		return "", noKey("Unique")
	}
	marks, err := q.viewMarks(ctx, waitingMarks(uniquePrefix(key)), maxTwins)
	if err != nil {
		return "", err
	}
	for _, m := range marks {
		if !m.stale {
			return m.job.id, nil
		}
	}
	return "", notDone(kv.ErrNotFound)
}

const (
	// maxTwins is how many marks of one key are read. More twins can wait only after Retry.
	maxTwins = 8
	// blockedPause is how long a job is delayed while its twin runs. The twin's worker ends that
	// delay, unless it dies.
	blockedPause = time.Minute
)

// waitingTwin returns the ID of a job with a key that waits, or "". It reads that job's moving key,
// so the transaction runs again if a worker claims the job before the commit.
func (q Queue[T]) waitingTwin(own *kv.Tx, key string) (string, error) {
	marks, err := q.readMarks(&own.ReadTx, waitingMarks(uniquePrefix(key)), maxTwins)
	if err != nil {
		return "", err
	}
	for _, m := range marks {
		if !m.stale {
			return m.job.id, nil
		}
		if err := own.Delete(m.key); err != nil {
			return "", err
		}
	}
	return "", nil
}

// withoutTwins keeps only the first job of each key, because a transaction cannot write a turn twice.
func withoutTwins(jobs []position) []position {
	seen := map[string]bool{}
	return slices.DeleteFunc(jobs, func(p position) bool {
		if !isUnique(p.id) {
			return false
		}
		again := seen[turnKey(p.id)]
		seen[turnKey(p.id)] = true
		return again
	})
}

// block returns a transaction that delays a job, unless it has moved. It follows the job's claim,
// so it takes effect only if a twin has the turn.
func (p position) block() kv.Txn {
	h := p.history
	h.Claimed = false
	h.Blocked = true
	return p.moveTo(p.nextKey(blockedPause), h)
}

// passTurn lets a blocked twin of a job run, unless the turn is taken. A worker calls it after it
// has blocked the job, and after an attempt, whose claim had the revision ended. So whichever of
// the two comes second sees the other.
func (w *worker[T]) passTurn(ctx context.Context, id string, ended kv.Revision) error {
	for isUnique(id) {
		marks, err := w.q.viewMarks(ctx, kv.Prefix(turnKey(id)), 1+maxTwins)
		if err != nil {
			return err
		}
		taken := len(marks) > 0 && marks[0].key == turnKey(id)
		if taken && marks[0].rev == ended { // Finish leaves the turn, because the function goes on
			marks[0].stale = true
		}
		if err := w.deleteStale(ctx, marks); err != nil {
			return err
		}
		switch {
		case !taken:
			return w.unblockOne(ctx, marks)
		case !marks[0].stale:
			return nil
		}
	}
	return nil
}

func (w *worker[T]) unblockOne(ctx context.Context, marks []mark) error {
	for _, m := range marks {
		if m.stale || !m.job.Blocked {
			continue
		}
		h := m.job.history
		h.Blocked = false
		res, err := w.move(ctx, m.job, m.job.nextKey(0), h)
		if errors.Is(err, kv.ErrQuota) { // the job becomes due by itself
			return nil
		}
		if err != nil || res.Succeeded {
			return err
		}
	}
	return nil
}
