package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file finds a job by its ID. Workers of all releases move jobs without leaving a trace, so a
// lookup tries the likely places, and searches the waiting jobs only if the job is in none of them.
// The ID and the hint merely suggest keys, so a wrong one costs time, and never gives a wrong
// answer.

// Job returns the state of a job, and describes it. It returns kv.ErrNotFound if no job has this
// ID. That is so once the job has finished, or has been canceled or discarded.
//
// Job usually reads a few keys, however many jobs wait. For a running job, it reads a key for each
// job that runs. It searches the waiting jobs for a job that:
//
//   - waits again after an attempt and has no key of [Unique], or is periodic;
//   - has a key of Unique, and was last moved by a release before v0.9.0;
//   - was added or rescheduled by a release before v0.7.0;
//   - was rescheduled, and lacks the key that [Queue.Reschedule] writes to find it;
//   - is run by a worker that could get no lease, as on a full store;
//   - was set aside by a pause of its [Group], which has ended.
//
// For a job that waits behind others in its group, it searches only that group.
func (q Queue[T]) Job(ctx context.Context, id string) (State, Info[T], error) {
	var job lookupResult
	var info Info[T]
	err := despiteCompaction(func() (err error) {
		job, err = q.find(ctx, id, anyState)
		if err == nil {
			info, err = q.info(ctx, job.position, job.readAt, map[string]string{})
		}
		return err
	})
	if err != nil {
		return "", Info[T]{}, err
	}
	if job.state == Running {
		info.Due = time.Time{}
	}
	return job.state, info, nil
}

// lookupResult is the result of a lookup.
type lookupResult struct {
	position
	state  State
	readAt kv.Revision
	hinted bool // the job has a hint, which may be out of date
}

// scope says which jobs a lookup returns.
type scope int

const (
	anyState scope = iota
	notDead
	onlyWaiting
)

// despiteCompaction repeats a lookup whose revision has been compacted. It gives up after a few
// times, because a long search may never be quick enough.
func despiteCompaction(lookup func() error) (err error) {
	for range 5 {
		if err = lookup(); !errors.Is(err, kv.ErrCompacted) {
			break
		}
	}
	return err
}

// find returns kv.ErrNotFound if no job within the scope has this ID.
func (q Queue[T]) find(ctx context.Context, id string, within scope) (lookupResult, error) {
	if err := q.validate(); err != nil {
		return lookupResult{}, err
	}
	l := lookup{keys: q.keys(), id: id}
	item, err := l.run(ctx)
	switch {
	case err != nil:
		return lookupResult{}, err
	case item.Key == "" && l.refused != nil && within != onlyWaiting:
		return lookupResult{}, l.refused
	case item.Key == "", within != anyState && strings.HasPrefix(item.Key, deadKeys):
		return lookupResult{}, notDone(kv.ErrNotFound)
	}
	p, err := q.parse(item)
	if err != nil {
		return lookupResult{}, err
	}
	job := lookupResult{position: p, state: p.state(), readAt: l.rev, hinted: l.hinted}
	if within == onlyWaiting && job.state == Running {
		return lookupResult{}, notDone(fmt.Errorf("%w: job %s is running, and only Abort stops it", kv.ErrNotFound, id))
	}
	return job, nil
}

// state returns Running for a job that a worker without a lease has claimed, although its key is a
// delayed one.
func (p position) state() State {
	pending := p.due.After(time.Now())
	switch {
	case strings.HasPrefix(p.key, deadKeys):
		return Dead
	case strings.HasPrefix(p.key, runningKeys), p.Claimed && pending:
		return Running
	case strings.HasPrefix(p.key, delayedKeys) && pending:
		return Delayed
	}
	return Ready
}

// lookup reads the places of one job at one revision. Its methods return the job's moving key, or
// the zero Item.
type lookup struct {
	keys kv.KV
	id   string

	rev    kv.Revision
	hinted bool
	// refused is set if the caller may not read some place. One that only adds and cancels jobs
	// needs no rights beyond the values and the waiting jobs.
	refused error
}

func (l *lookup) run(ctx context.Context) (kv.Item, error) {
	// Unlike a Get, a Txn is fresh even through a wrapper of the store that adds Local or
	// MaxStaleness.
	txn := kv.Txn{If: []kv.Compare{kv.Exists(valueKeys + l.id)}}
	first := firstKey(l.id)
	if first != "" {
		txn.Then = []kv.Op{kv.GetOp(kv.Key(first))}
	}
	now, err := l.keys.Txn(ctx, txn)
	if err != nil || !now.Succeeded {
		return kv.Item{}, err
	}
	l.rev = now.Revision
	if len(now.Results) > 0 && len(now.Results[0].Items) > 0 {
		item := now.Results[0].Items[0]
		item.Key = first // a wrapper that adds a prefix to keys may not remove it from the results of a Txn
		return item, nil
	}
	for _, place := range []func(context.Context) (kv.Item, error){l.followMark, l.followHint, l.dead, l.running, l.inGroup} {
		item, err := place(ctx)
		if errors.Is(err, kv.ErrPermissionDenied) {
			l.refused = cmp.Or(l.refused, err)
		} else if err != nil || item.Key != "" {
			return item, err
		}
	}
	// A job that has failed is usually among the first.
	if item, err := l.search(ctx, kv.Prefix(waitingKeys).Before(lineKeys)); err != nil || item.Key != "" {
		return item, err
	}
	return l.search(ctx, kv.Prefix(readyKeys))
}

func (l *lookup) followMark(ctx context.Context) (kv.Item, error) {
	if !isUnique(l.id) {
		return kv.Item{}, nil
	}
	for mark, err := range l.keys.Scan(ctx, waitingMarks(l.id), kv.AtLeast(l.rev), kv.AtRevision(l.rev)) {
		if err != nil {
			return kv.Item{}, err
		}
		if item, err := l.follow(ctx, mark); err != nil || item.Key != "" {
			return item, err
		}
	}
	return kv.Item{}, nil
}

func (l *lookup) followHint(ctx context.Context) (kv.Item, error) {
	hint, err := l.get(ctx, movedKeys+l.id)
	l.hinted = hint.Key != ""
	if err != nil {
		return kv.Item{}, err
	}
	return l.follow(ctx, hint)
}

// follow reads the waiting key that a hint or a mark holds.
func (l *lookup) follow(ctx context.Context, pointer kv.Item) (kv.Item, error) {
	key := string(pointer.Value)
	if !strings.HasPrefix(key, waitingKeys) || idIn(key) != l.id {
		return kv.Item{}, nil
	}
	return l.get(ctx, key)
}

func (l *lookup) dead(ctx context.Context) (kv.Item, error) { return l.get(ctx, deadKeys+l.id) }

func (l *lookup) running(ctx context.Context) (kv.Item, error) {
	return l.search(ctx, kv.Prefix(runningKeys))
}

func (l *lookup) inGroup(ctx context.Context) (kv.Item, error) {
	if !isGrouped(l.id) {
		return kv.Item{}, nil
	}
	turn, _ := l.get(ctx, turnKeys+l.id) // an error only costs the search
	if turn.Key == "" {
		return l.search(ctx, kv.Prefix(line(l.id)))
	}
	if item, err := l.get(ctx, readyKey(string(turn.Value), l.id)); err != nil || item.Key != "" {
		return item, err
	}
	return l.get(ctx, lineKey(l.id, heldPlace))
}

func (l *lookup) get(ctx context.Context, key string) (kv.Item, error) {
	item, err := l.keys.Get(ctx, key, kv.AtLeast(l.rev), kv.AtRevision(l.rev))
	if errors.Is(err, kv.ErrNotFound) {
		return kv.Item{}, nil
	}
	return item, err
}

// search reads the moving keys in r, until it meets the job's.
func (l *lookup) search(ctx context.Context, r kv.Range) (kv.Item, error) {
	for item, err := range l.keys.Scan(ctx, r, kv.AtLeast(l.rev), kv.AtRevision(l.rev)) {
		if err != nil || idIn(item.Key) == l.id {
			return item, err
		}
	}
	return kv.Item{}, nil
}

// hintGrace is how long a hint outlives the time when its job is due, because a backlog may keep
// the job waiting. Workers do not know of hints, so only its TTL removes the hint of a job that
// runs.
const hintGrace = time.Hour

// hintTTLs returns the TTLs to try for the hint of a job with this delay. A member may refuse one
// above kv.MaxLeaseTTL from a remote client.
func hintTTLs(delay time.Duration) []time.Duration {
	ttl := min(max(delay, 0), kv.MaxLongLeaseTTL-hintGrace) + hintGrace
	if ttl > kv.MaxLeaseTTL {
		return []time.Duration{ttl, kv.MaxLeaseTTL}
	}
	return []time.Duration{ttl}
}

func setHint(id, key string, ttl time.Duration) kv.Op {
	op := kv.SetOp(movedKeys+id, []byte(key))
	op.TTL = ttl
	return op
}

func deleteHint(id string) kv.Op { return kv.DeleteOp(kv.Key(movedKeys + id)) }
