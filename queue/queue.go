// Package queue is a job queue in a store. It works with the embedded store and with package
// client.
//
//	mails := queue.Queue[Mail]{Store: db, Prefix: "mails/"}
//	id, err := mails.Enqueue(ctx, Mail{To: "ann@example.com"})
//
//	err = mails.Work(ctx, 8, func(ctx context.Context, job *queue.Job[Mail]) error {
//		return send(ctx, job.Value)
//	})
//
// A job stays in the store until a worker has finished it. If it fails or its worker dies, it runs
// again after a pause. After its last attempt it becomes a dead letter, which stays until you call
// Retry or Discard.
//
// A job can therefore run more than once, even at the same time if a worker has stalled. Writes in
// the transaction that calls Job.Finish take effect exactly once. For effects outside the store,
// pass Job.ID along, so that the receiver can recognize duplicates.
//
// Jobs begin roughly in the order in which they became due. Delays and pauses use the clocks of the
// processes that enqueue and work, so they are off by the difference between these clocks. A job
// without a delay never waits for a clock. For a strict order, put the jobs into a [Group].
package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
)

// Queue is a queue of jobs of type T. It has no state of its own, so you can copy it. All processes
// that use the same Prefix share the queue.
type Queue[T any] struct {
	Store  concurrency.Store // a *replkv.DB, a *client.Client, or a kv.SubStore of one
	Prefix string            // begins all keys of the queue; must not be empty, and nothing else may use it
	Codec  kv.Codec          // defaults to JSON

	// MaxAttempts is how often a job runs before it becomes a dead letter. An attempt counts even
	// if its worker dies, so that a job cannot crash workers forever. But a death makes a job a
	// dead letter only if the job ran alone in its call of Work, for which it may get one more
	// attempt. The default is 10.
	//
	// A job runs alone when a death leaves it with only its last attempt. It waits until a call of
	// Work has no other jobs, which can take about twice as long as the longest of them. If every
	// worker has a job that never ends, the waiting job never runs.
	//
	// If a job returns an error or postpones itself after more than two deaths in a row, only two of
	// those still count, and Job.Attempt goes back. A job gets at most MaxAttempts back in all.
	MaxAttempts int
	// Backoff returns the pause after a failed attempt, the first of which is 1. By default, the
	// pause begins at about a second, and doubles up to about an hour. It must be safe for
	// concurrent use.
	Backoff func(attempt int) time.Duration
	// LeaseTTL is how long the jobs of a worker that has died stay claimed. It does not limit how
	// long a job may run. The default is concurrency.DefaultTTL.
	LeaseTTL time.Duration
	// Drain is how long running jobs may go on after the context of Work is done. Their own
	// contexts end then.
	Drain time.Duration
	// Timeout ends the context of each attempt after this time. If the function then returns an
	// error, the attempt has failed and counts. A function that ignores its context keeps its job.
	// The default is 0, which means no limit.
	Timeout time.Duration
	// OnFailure, if set, is called after each attempt that has failed, by the worker that has
	// recorded that. It is for logs and metrics, and must be safe for concurrent use.
	//
	// If it is nil, each call of Work logs up to three panics and three dead letters a minute through
	// slog.Default, and counts the others. The text of an error or a panic can contain the job's
	// data, so it is logged only for a panic with a runtime.Error.
	OnFailure func(Failure)
}

// Failure describes an attempt that has failed.
type Failure struct {
	ID      string
	Attempt int
	Err     error
	Dead    bool // the job has become a dead letter
}

// Option is an option for Enqueue and EnqueueIn.
type Option func(*options)

type options struct {
	delay  time.Duration
	dedup  bool
	key    string
	window time.Duration

	unique    bool
	uniqueKey string

	grouped  bool
	groupKey string
}

func optionsOf(opts []Option) (o options) {
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// Delay makes a job wait for d before it runs.
func Delay(d time.Duration) Option { return func(o *options) { o.delay = d } }

// Dedup adds the job only if no job with the same key was added during the last window, whether or
// not that job has finished. Otherwise Enqueue returns the ID of that job. The window is that of
// the earlier job, and has the limits and the cost of kv.TTL.
func Dedup(key string, window time.Duration) Option {
	return func(o *options) {
		o.dedup = true
		o.key = key
		o.window = window
	}
}

// Enqueue adds a job and returns its ID. If the outcome of a failed call is unknown, calling it
// again may add the job twice, unless you use Dedup.
func (q Queue[T]) Enqueue(ctx context.Context, value T, opts ...Option) (id string, err error) {
	if o := optionsOf(opts); o.dedup || o.unique || o.grouped {
		_, err = q.Store.Update(ctx, func(tx *kv.Tx) error {
			id, err = q.EnqueueIn(tx, value, opts...)
			return err
		})
	} else {
		id = newID(o.delay)
		err = q.addUnread(ctx, id, value)
	}
	if err != nil {
		return "", err
	}
	return id, nil
}

// addUnread adds a job without the round trip in which an Update catches up with the cluster.
func (q Queue[T]) addUnread(ctx context.Context, id string, value T) error {
	if err := q.validate(); err != nil {
		return err
	}
	set, err := q.values().SetOp(id, value)
	if err != nil {
		return err
	}
	res, err := q.Store.Txn(ctx, kv.Txn{Then: []kv.Op{set, kv.SetOp(q.Prefix+firstKey(id), nil)}})
	if errors.Is(err, kv.ErrResultDropped) && res.Revision > 0 {
		return nil
	}
	return err
}

// EnqueueIn adds a job when tx commits. tx must belong to an Update of a store that contains the
// queue; see kv.Tx.For. Each run of the Update's function gets another ID.
func (q Queue[T]) EnqueueIn(tx *kv.Tx, value T, opts ...Option) (id string, err error) {
	return q.add(tx, newID(optionsOf(opts).delay), value, opts...)
}

func (q Queue[T]) add(tx *kv.Tx, id string, value T, opts ...Option) (string, error) {
	o := optionsOf(opts)
	if err := q.validate(); err != nil {
		return "", err
	}
	switch {
	case o.unique && o.uniqueKey == "":
		return "", noKey("Unique")
	case !o.grouped:
	case o.groupKey == "":
		return "", noKey("Group")
	case o.unique || o.delay > 0:
		return "", invalid("Group cannot be combined with Unique or Delay")
	default:
		id = withRandomEnd([]byte(groupPrefix(o.groupKey)))
	}
	own := tx.For(q.Store).Sub(q.Prefix)
	if o.dedup {
		if o.key == "" || kv.ValidateLeaseTTL(o.window) != nil {
			return "", invalid("Dedup needs a key, and a window of at least %v; it has %q and %v", kv.MinLeaseTTL, o.key, o.window)
		}
		if seen, err := own.Get(seenKeys + o.key); !errors.Is(err, kv.ErrNotFound) {
			return string(seen.Value), err
		}
	}
	var twin string
	var err error
	if o.unique {
		if twin, err = q.waitingTwin(own, o.uniqueKey); err != nil {
			return "", err
		}
		id = cmp.Or(twin, withRandomEnd([]byte(uniquePrefix(o.uniqueKey))))
	}
	if twin == "" {
		err = q.insert(tx, id, value, o.delay)
	}
	if err == nil && o.dedup {
		err = own.Set(seenKeys+o.key, []byte(id), kv.TTL(o.window))
	}
	if err != nil {
		return "", err
	}
	return id, nil
}

// insert writes the keys of a new job.
func (q Queue[T]) insert(tx *kv.Tx, id string, value T, delay time.Duration) error {
	if err := q.values().In(tx).Set(id, value); err != nil {
		return err
	}
	own := tx.For(q.Store).Sub(q.Prefix)
	if isGrouped(id) {
		return join(own, id)
	}
	key := firstKey(id)
	if key == "" { // a periodic or unique job
		key = waitingKey(id, delay)
	}
	if err := own.Set(key, nil); err != nil || !isUnique(id) {
		return err
	}
	return own.Set(waitingMark(key), []byte(key))
}

// Counts is the number of jobs in each state.
type Counts struct {
	Ready   int64 // waiting for a worker
	Delayed int64 // waiting for a delay or a backoff to pass, or for its group
	Running int64
	Dead    int64
}

// Counts counts the jobs at one revision. It reads a key for each of them.
func (q Queue[T]) Counts(ctx context.Context) (Counts, error) {
	if err := q.validate(); err != nil {
		return Counts{}, err
	}
	rev, err := q.Store.Revision(ctx)
	count := func(r kv.Range) (n int64) {
		if err == nil {
			n, err = q.keys().Count(ctx, r, kv.AtLeast(rev), kv.AtRevision(rev))
		}
		return n
	}
	over, pending := delays()
	c := Counts{count(kv.Prefix(readyKeys)) + count(over), count(pending), count(kv.Prefix(runningKeys)), count(kv.Prefix(deadKeys))}
	if err != nil {
		return Counts{}, err
	}
	return c, nil
}

func (q Queue[T]) validate() error {
	switch {
	case q.Prefix == "":
		return invalid("the queue has no Prefix")
	case q.MaxAttempts < 0 || q.Drain < 0 || q.Timeout < 0:
		return invalid("MaxAttempts %d, Drain %v or Timeout %v is negative", q.MaxAttempts, q.Drain, q.Timeout)
	case kv.ValidateLeaseTTL(q.leaseTTL()) != nil:
		return invalid("LeaseTTL %v is not between %v and %v", q.LeaseTTL, kv.MinLeaseTTL, kv.MaxLongLeaseTTL)
	}
	return nil
}

func (q Queue[T]) leaseTTL() time.Duration { return cmp.Or(q.LeaseTTL, concurrency.DefaultTTL) }

func notDone(err error) error { return &kv.Error{Op: "queue", Outcome: kv.OutcomeNotDone, Err: err} }

func noKey(option string) error { return invalid("the key of %s is empty", option) }

func invalid(format string, args ...any) error {
	return notDone(fmt.Errorf("%w: %s", kv.ErrInvalidArgument, fmt.Sprintf(format, args...)))
}
