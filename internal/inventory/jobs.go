package inventory

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// States lists the states of a job, in the order in which operators see them.
var States = []queue.State{queue.Running, queue.Ready, queue.Delayed, queue.Dead}

// RawQueue is a queue whose values are not decoded.
type RawQueue = queue.Queue[[]byte]

// QueueAt returns the queue with a prefix, whatever the type of its values.
func QueueAt(s kv.Store, prefix string) RawQueue {
	return RawQueue{
		Store:  s,
		Prefix: prefix,
		Codec:  rawCodec{},
	}
}

// rawCodec reads values as they are stored.
type rawCodec struct{}

func (rawCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }

func (rawCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = data
	return nil
}

// Job is a job of a RawQueue.
type Job struct {
	queue.Info[[]byte]
	State    queue.State
	ValueKey string // the key that holds the value
}

// When returns when the job is due, has started or has died. It is zero if the job waits for its
// group, or if the time was not recorded.
func (j Job) When() time.Time { return cmp.Or(j.Started, j.Died, j.Due) }

// Jobs yields the jobs of a queue, state by state. It reads each state at its own revision. If an
// error occurs, it is yielded in the last pair.
func Jobs(ctx context.Context, s kv.Store, prefix string, states ...queue.State) iter.Seq2[Job, error] {
	return func(yield func(Job, error) bool) {
		for _, state := range states {
			for info, err := range QueueAt(s, prefix).Jobs(ctx, state) {
				job := Job{
					Info:     info,
					State:    state,
					ValueKey: prefix + valueKeys + info.ID,
				}
				if !yield(job, err) || err != nil {
					return
				}
			}
		}
	}
}

// Count returns the number of jobs in a state.
func (q Queue) Count(state queue.State) int64 {
	switch state {
	case queue.Ready:
		return q.Ready
	case queue.Delayed:
		return q.Delayed
	case queue.Running:
		return q.Running
	case queue.Dead:
		return q.Dead
	}
	return 0
}

// Describe reads the pauses of a queue, and counts its jobs. It leaves out the pauses for whose
// keys hide, which may be nil, returns true. If it fails, it returns the error with what it has read.
func Describe(ctx context.Context, s kv.Store, prefix string, hide func(key string) bool) (Queue, error) {
	q := Queue{Prefix: prefix}
	for pause, err := range kv.Sub(s, prefix).Scan(ctx, kv.Prefix(PausedKeys)) {
		switch {
		case err != nil:
			return q, err
		case hide != nil && hide(prefix+pause.Key):
		case pause.Key == PausedKeys:
			q.Paused = true
		default:
			q.PausedGroups = append(q.PausedGroups, string(pause.Value))
		}
	}
	n, err := QueueAt(s, prefix).Counts(ctx)
	q.Ready = n.Ready
	q.Delayed = n.Delayed
	q.Running = n.Running
	q.Dead = n.Dead
	q.Counted = err == nil
	return q, err
}
