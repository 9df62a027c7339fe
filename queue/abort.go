package queue

import (
	"context"
	"errors"

	"github.com/replkv/replkv/kv"
)

// This file stops a running job. Abort deletes the job, and rewrites its worker's key, which that
// worker watches anyway. A watch of the running jobs would cost each job an event.

// Abort is like Cancel, but also deletes a job that is running. The context of that attempt ends
// with the cause ErrLost, its result is dropped, and Job.Finish fails. Abort does not wait for the
// function to return. It returns kv.ErrNotFound for a dead letter; see Discard.
//
// The context does not end if the worker could get no lease, as on a full store.
func (q Queue[T]) Abort(ctx context.Context, id string) error {
	return q.change(ctx, id, notDead, func(job lookupResult) ([]kv.Txn, error) {
		choices := job.deletions()
		if job.worker == "" {
			return choices, nil
		}
		key := workerKeys + job.worker
		item, err := q.keys().Get(ctx, key, kv.AtLeast(job.readAt))
		if errors.Is(err, kv.ErrNotFound) {
			return choices, nil
		}
		signal := kv.SetOp(key, item.Value)
		signal.KeepLease = true
		for i, txn := range choices {
			txn.If = append(txn.If, kv.Exists(key))
			choices[i] = with(txn, signal)
		}
		return choices, err
	})
}

// noticeAbort stops the attempt that was deleted when the worker's key was written at rev, if any.
func (w *worker[T]) noticeAbort(ctx context.Context, rev kv.Revision) error {
	own := kv.Prefix(runningKeys + w.name + "/")
	before, err := w.q.list(ctx, own, kv.AtLeast(rev), kv.AtRevision(rev-1))
	if err != nil {
		return err
	}
	after, err := w.q.list(ctx, own, kv.AtLeast(rev), kv.AtRevision(rev))
	if err == nil {
		w.stopAborted(after, rev, before)
	}
	return err
}

// stopAborted ends the contexts of the attempts that were claimed by rev, and are not among those
// running at rev. An attempt that has called Finish may have deleted its job itself, and must then go
// on. So it is stopped only if it is also in before, the jobs that were running just before an abort.
func (c *crew[T]) stopAborted(running []position, rev kv.Revision, before []position) {
	stays, unfinished := attemptsOf(running), attemptsOf(before)
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, s := range c.running {
		if id.claimed <= rev && !s.leaseless && !stays[id] && (unfinished[id] || !s.finishing.Load()) {
			s.cancel(ErrLost)
		}
	}
}

func attemptsOf(jobs []position) map[attemptID]bool {
	set := map[attemptID]bool{}
	for _, p := range jobs {
		set[p.attempt()] = true
	}
	return set
}
