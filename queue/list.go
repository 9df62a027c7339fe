package queue

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/kv"
)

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
	Due       time.Time // when it may run; zero if it is running or dead, or waits for its group
	Attempts  int       // includes the one that is running
	LastError string    // the first 2 KiB of the error of the latest attempt that has failed
	Err       error     // set if Value could not be decoded

	// These are zero in other states, and may be zero if the store was full.
	Started time.Time // when the attempt began, if the job is running
	Worker  string    // the host name and the process ID of that attempt, as host:pid; "" once its lease has ended
	Died    time.Time // when the job became a dead letter
}

// Jobs yields the jobs in a state, at one revision. Delayed ones are in the order in which they
// become due, followed by those that wait for their groups. The loop may change the queue. If an error occurs, it is yielded in the last pair.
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
		workers := map[string]string{}
		var loop hint.Loop
		inLoop := loop.Context(ctx)
		for rows, err := range q.rowsAt(ctx, ranges, rev) {
			loop.Expect(valueKeysOf(rows))
			for _, row := range rows {
				var job Info[T]
				p, err := q.parse(row)
				if err == nil {
					loop.Reach(valueKeys + p.id)
					job, err = q.info(inLoop, p, rev, workers)
				}
				if !yield(job, err) || err != nil {
					return
				}
			}
			if err != nil {
				yield(Info[T]{}, err)
			}
		}
	}
}

// A remote client reads the values of firstRows jobs together, and then of four times as many, up
// to maxRows. So a loop that ends early has read little more than it took.
const (
	firstRows = 16
	maxRows   = 256
)

// rowsAt yields the moving keys in the ranges, in batches. An error comes with the last batch.
func (q Queue[T]) rowsAt(ctx context.Context, ranges []kv.Range, rev kv.Revision) iter.Seq2[[]kv.Item, error] {
	return func(yield func([]kv.Item, error) bool) {
		var rows []kv.Item
		size := firstRows
		for _, r := range ranges {
			for row, err := range q.keys().Scan(ctx, r, kv.AtLeast(rev), kv.AtRevision(rev)) {
				if err != nil {
					yield(rows, err)
					return
				}
				rows = append(rows, row)
				if len(rows) < size {
					continue
				}
				if !yield(rows, nil) {
					return
				}
				rows = rows[:0]
				size = min(4*size, maxRows)
			}
		}
		yield(rows, nil)
	}
}

func valueKeysOf(rows []kv.Item) []string {
	keys := make([]string, len(rows))
	for i, row := range rows {
		keys[i] = valueKeys + idIn(row.Key)
	}
	return keys
}

// info reads the value of a job, and describes the job. workers keeps the processes that it has read.
func (q Queue[T]) info(ctx context.Context, p position, rev kv.Revision, workers map[string]string) (Info[T], error) {
	raw, err := q.keys().Get(ctx, valueKeys+p.id, kv.AtLeast(rev), kv.AtRevision(rev))
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return Info[T]{}, err
	}
	e, err := q.values().Decode(raw, err)
	info := Info[T]{
		ID:        p.id,
		Value:     e.Value,
		Attempts:  p.Attempts,
		LastError: p.Error,
		Err:       err,
	}
	if !inLine(p.key) {
		info.Due = p.due
	}
	switch p.state() {
	case Dead:
		info.Died = p.since()
	case Running:
		info.Started = p.since()
	}
	if _, known := workers[p.worker]; !known && p.worker != "" {
		key, err := q.keys().Get(ctx, workerKeys+p.worker, kv.AtLeast(rev), kv.AtRevision(rev))
		if err != nil && !errors.Is(err, kv.ErrNotFound) && !errors.Is(err, kv.ErrPermissionDenied) {
			return Info[T]{}, err
		}
		workers[p.worker] = string(key.Value)
	}
	info.Worker = workers[p.worker]
	return info, nil
}
