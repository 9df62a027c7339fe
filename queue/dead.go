package queue

import (
	"context"
	"iter"
	"time"

	"github.com/replkv/replkv/kv"
)

// DeadLetter is a job that has failed for the last time.
type DeadLetter[T any] struct {
	ID        string
	Value     T
	Attempts  int
	LastError string    // the first 2 KiB of the error of the last attempt
	Err       error     // set if Value could not be decoded
	Died      time.Time // may be zero if the store was full
}

// DeadLetters yields the dead letters at one revision, in no particular order. The loop may call
// Retry and Discard. If an error occurs, it is yielded in the last pair.
func (q Queue[T]) DeadLetters(ctx context.Context) iter.Seq2[DeadLetter[T], error] {
	return func(yield func(DeadLetter[T], error) bool) {
		for j, err := range q.Jobs(ctx, Dead) {
			if !yield(DeadLetter[T]{j.ID, j.Value, j.Attempts, j.LastError, j.Err, j.Died}, err) {
				return
			}
		}
	}
}

// Retry puts a dead letter back into the queue, with all its attempts. It returns kv.ErrNotFound if
// no dead letter has this ID. A job of a [Group] goes to the end of that group.
func (q Queue[T]) Retry(ctx context.Context, id string) error {
	if isGrouped(id) {
		return q.retryGrouped(ctx, id)
	}
	key := waitingKey(id, 0)
	retry := leaveDead(id, kv.SetOp(key, nil))
	if isUnique(id) {
		return q.removeDead(ctx, id, with(retry, setWaitingMark(key)), retry)
	}
	return q.removeDead(ctx, id, retry)
}

// Discard deletes a dead letter. It returns kv.ErrNotFound if no dead letter has this ID.
func (q Queue[T]) Discard(ctx context.Context, id string) error {
	return q.removeDead(ctx, id, leaveDead(id, kv.DeleteOp(kv.Key(valueKeys+id))))
}

func leaveDead(id string, op kv.Op) kv.Txn {
	return kv.Txn{If: []kv.Compare{kv.Exists(deadKeys + id)}, Then: []kv.Op{kv.DeleteOp(kv.Key(deadKeys + id)), op}}
}

func (q Queue[T]) removeDead(ctx context.Context, id string, choices ...kv.Txn) error {
	if err := q.validate(); err != nil {
		return err
	}
	res, err := q.commitJob(ctx, id, choices...)
	switch {
	case kv.OutcomeOf(err) != kv.OutcomeDone:
		return err
	case !res.Succeeded:
		return notDone(kv.ErrNotFound)
	}
	return nil
}
