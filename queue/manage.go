package queue

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/keywalk"
	"github.com/replkv/replkv/internal/base/walk"
	"github.com/replkv/replkv/kv"
)

// This file lists jobs, and changes those that do not run.

// State is what a job is waiting for. Counts describes the states.
type State string

// These are the states of a job.
const (
	Ready   State = "ready"
	Delayed State = "delayed"
	Running State = "running"
	Dead    State = "dead"
)

// ranges returns the keys of the jobs in a state.
func (q Queue[T]) ranges(s State) ([]kv.Range, error) {
	over, pending := delays()
	all := map[State][]kv.Range{Ready: {over, kv.Prefix(readyKeys)}, Delayed: {pending}, Running: {kv.Prefix(runningKeys)}, Dead: {kv.Prefix(deadKeys)}}
	if all[s] == nil {
		return nil, invalid("%q is not a state of a job", s)
	}
	return all[s], q.validate()
}

// Info describes a job.
type Info[T any] struct {
	ID        string
	Value     T
	Due       time.Time // when it may run; zero if it is running or dead
	Attempts  int       // includes the one that is running
	LastError string    // the first 2 KiB of the error of the latest attempt that has failed
	Err       error     // set if Value could not be decoded
}

// Jobs yields the jobs in a state, at one revision. Delayed ones are in the order in which they become due. The loop may
// change the queue. If an error occurs, it is yielded in the last pair.
func (q Queue[T]) Jobs(ctx context.Context, s State) iter.Seq2[Info[T], error] {
	return func(yield func(Info[T], error) bool) {
		ranges, err := q.ranges(s)
		var rev kv.Revision
		if err == nil {
			rev, err = q.Store.Revision(ctx)
		}
		if err != nil {
			yield(Info[T]{}, err)
			return
		}
		for _, r := range ranges {
			for item, err := range q.keys().Scan(ctx, r, kv.AtLeast(rev), kv.AtRevision(rev)) {
				var job Info[T]
				if err == nil {
					job, err = q.info(ctx, item, rev)
				}
				if !yield(job, err) || err != nil {
					return
				}
			}
		}
	}
}

func (q Queue[T]) info(ctx context.Context, item kv.Item, rev kv.Revision) (Info[T], error) {
	p, err := q.parse(item)
	if err != nil {
		return Info[T]{}, err
	}
	raw, err := q.keys().Get(ctx, valueKeys+p.id, kv.AtLeast(rev), kv.AtRevision(rev))
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return Info[T]{}, err
	}
	e, err := q.values().Decode(raw, err)
	return Info[T]{p.id, e.Value, p.due, p.Attempts, p.Error, err}, nil
}

// Cancel deletes a job that is ready or delayed. It returns kv.ErrNotFound if no such job has this ID, for example because it
// has begun to run. To find the job, it reads a key for each of those that wait.
func (q Queue[T]) Cancel(ctx context.Context, id string) error {
	return q.changeWaiting(ctx, id, func(p position) kv.Txn { return p.leave(kv.DeleteOp(kv.Key(valueKeys + id))) })
}

// Reschedule makes a job that is ready or delayed run after a delay from now. Its errors and its cost are those of Cancel.
func (q Queue[T]) Reschedule(ctx context.Context, id string, delay time.Duration) error {
	return q.changeWaiting(ctx, id, func(p position) kv.Txn {
		if key := waitingKey(id, delay); key != p.key {
			return p.leave(p.setOp(key))
		}
		return kv.Txn{}
	})
}

func (q Queue[T]) changeWaiting(ctx context.Context, id string, change func(position) kv.Txn) error {
	for {
		p, err := q.findWaiting(ctx, id)
		if err != nil {
			return err
		}
		if res, err := q.keys().Txn(ctx, change(p)); kv.OutcomeOf(err) != kv.OutcomeDone {
			return err
		} else if res.Succeeded {
			return nil
		}
	}
}

func (q Queue[T]) findWaiting(ctx context.Context, id string) (position, error) {
	if err := q.validate(); err != nil {
		return position{}, err
	}
	// Unlike a Get, a Txn is fresh even through a wrapper of the store that adds Local or MaxStaleness.
	now, err := q.keys().Txn(ctx, kv.Txn{If: []kv.Compare{kv.Exists(valueKeys + id)}})
	if err != nil {
		return position{}, err
	}
	if !now.Succeeded { // saves the search for a job that has finished
		return position{}, notDone(kv.ErrNotFound)
	}
	for item, err := range q.keys().Scan(ctx, kv.Prefix(waitingKeys), kv.AtLeast(now.Revision)) {
		if err != nil {
			return position{}, err
		}
		if item.Key[strings.LastIndex(item.Key, "/")+1:] != id {
			continue
		}
		if p, err := q.parse(item); err != nil || !p.Claimed || time.Until(p.due) <= 0 {
			p.Claimed = false
			return p, err
		}
	}
	return position{}, notDone(kv.ErrNotFound)
}

// Purge deletes the jobs that are in a state when it begins, and returns how many. It does so in several steps, and leaves jobs
// alone that move meanwhile. The state must not be Running.
func (q Queue[T]) Purge(ctx context.Context, s State) (purged int64, err error) {
	if s == Running {
		return 0, invalid("jobs that are running cannot be purged")
	}
	ranges, err := q.ranges(s)
	var now kv.TxnResult
	if err == nil {
		now, err = q.keys().Txn(ctx, kv.Txn{}) // a wrapper of the store could make Revision stale
	}
	began := now.Revision
	tooLarge := func(err error) bool { return errors.Is(err, kv.ErrTooLarge) }
	purge := func(jobs []kv.Item) error {
		n, err := q.purgeSome(ctx, jobs, began)
		purged += n
		return err
	}
	for i := 0; i < len(ranges) && err == nil; i++ {
		w := keywalk.New(ctx, q.keys(), ranges[i])
		w.Began = began
		err = w.Each(maxClaims, func(jobs []kv.Item) error { return walk.Divide(jobs, tooLarge, purge) })
	}
	return purged, err
}

// purgeSome deletes those of the jobs that have not moved since began.
func (q Queue[T]) purgeSome(ctx context.Context, jobs []kv.Item, began kv.Revision) (purged int64, err error) {
	var txn kv.Txn
	for _, item := range jobs {
		if item.ModRevision <= began {
			id := item.Key[strings.LastIndex(item.Key, "/")+1:] // it works for a key that cannot be parsed, too
			txn.Then = append(txn.Then, kv.TxnOp(position{key: item.Key, rev: item.ModRevision}.leave(kv.DeleteOp(kv.Key(valueKeys+id)))))
		}
	}
	res, err := q.keys().Txn(ctx, txn)
	for _, job := range res.Results {
		if job.Txn != nil && job.Txn.Succeeded {
			purged++
		}
	}
	return purged, err
}
