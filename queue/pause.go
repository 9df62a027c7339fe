package queue

import (
	"context"
	"errors"

	"github.com/replkv/replkv/kv"
)

// This file pauses a queue or a group. Each claim has the condition that the key of the pause is
// absent, so no job is claimed once a pause has been committed.

// Pause keeps all workers from taking jobs until Resume. Running jobs go on, and Enqueue works. The
// pause is stored, so it outlasts restarts. Pausing a paused queue has no effect. A full store refuses
// a pause with kv.ErrQuota, but admits its end.
func (q Queue[T]) Pause(ctx context.Context) error { return q.pause(ctx, pausedKeys, "") }

// Resume ends a Pause, if there is one. Paused groups stay paused.
func (q Queue[T]) Resume(ctx context.Context) error {
	err := q.validate()
	if err == nil {
		_, err = q.keys().Delete(ctx, pausedKeys)
	}
	return err
}

// PauseGroup is like Pause, for the jobs with one key of [Group]. The group need not have any yet.
// The pause holds the key as plain text, whatever the queue's Codec.
func (q Queue[T]) PauseGroup(ctx context.Context, key string) error {
	if key == "" {
		return noKey("Group")
	}
	return q.pause(ctx, pauseKey(groupPrefix(key)), key)
}

// ResumeGroup ends a PauseGroup, if there is one.
func (q Queue[T]) ResumeGroup(ctx context.Context, key string) error {
	if key == "" {
		return noKey("Group")
	}
	if err := q.validate(); err != nil {
		return err
	}
	group := groupPrefix(key)
	held := kv.Prefix(line(group) + heldPlace)
	// An Update would be shorter, but a full store would refuse its puts.
	resume := kv.Txn{
		If:   []kv.Compare{noKeys(held)},
		Then: []kv.Op{kv.DeleteOp(kv.Key(pauseKey(group)))},
	}
	var res kv.TxnResult
	for full := false; ; {
		jobs, err := q.list(ctx, held, kv.AtLeast(res.Revision))
		if err != nil {
			return err
		}
		var txn kv.Txn
		for _, p := range jobs {
			if full {
				p.history = p.shortened()
			}
			txn.Then = append(txn.Then, kv.TxnOp(p.moveTo(waitingKey(p.id, 0), p.history)))
		}
		res, err = q.keys().Txn(ctx, with(txn, kv.TxnOp(resume)))
		if errors.Is(err, kv.ErrQuota) && !full {
			full = true
		} else if err != nil || lastSucceeded(res) {
			return err
		}
	}
}

func (q Queue[T]) pause(ctx context.Context, key, name string) error {
	err := q.validate()
	if err == nil {
		_, err = q.keys().Set(ctx, key, []byte(name))
	}
	return err
}

// pauseKey returns the key that pauses a job's group.
func pauseKey(id string) string { return pausedKeys + id[:groupPrefixLength] }

// hold returns a transaction that sets a job aside with its turn, unless the job has moved. It
// follows the job's claim, so it takes effect only if the job's group is paused.
func (p position) hold() kv.Txn {
	h := p.history
	h.Claimed = false
	return p.moveTo(lineKey(p.id, heldPlace), h)
}

// awaitResume returns once the queue is not paused.
func (q Queue[T]) awaitResume(ctx context.Context) error {
	for {
		now, err := q.keys().Txn(ctx, kv.Txn{If: []kv.Compare{kv.Exists(pausedKeys)}})
		if err != nil || !now.Succeeded {
			return err
		}
		awhile, cancel := context.WithTimeout(ctx, maxIdle) // in case the watch falls silent
		for _, err = range q.keys().Watch(awhile, kv.Key(pausedKeys), kv.AfterRevision(now.Revision)) {
			break
		}
		failed := err != nil && awhile.Err() == nil
		cancel()
		if failed {
			return err
		}
	}
}
