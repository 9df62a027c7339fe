// Package replkvgocron lets the replicas of a program share the jobs of
// github.com/go-co-op/gocron/v2.
//
// With a [Locker], each tick of a job runs on one replica at most:
//
//	locker := replkvgocron.NewLocker(replkv.SubStore(db, "cron/"), 30*time.Second)
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//
// With an [Elector], one replica runs all jobs, but a tick can run twice when the leader changes.
package replkvgocron

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
)

// timeout limits each call on the store. It is long enough for the election of a leader.
const timeout = 5 * time.Second

// These errors mean that another replica has taken the tick. gocron passes them to its listener
// AfterLockError.
var (
	ErrTooSoon = errors.New("the job has started less than the least interval ago")
	ErrRunning = errors.New("the job is running")
)

// Locker implements gocron.Locker. It is safe for concurrent use.
type Locker struct {
	store    concurrency.Store
	interval time.Duration
}

// NewLocker returns a Locker that refuses a job while it runs, and for the given interval after
// each start. It uses the keys below "started/" and "running/".
//
// No tick runs twice while the replicas reach it within the interval of each other. That is the
// skew of their clocks, plus any time that a job waits in gocron's queue. The interval must be
// shorter than the time between two ticks, and is cut to 29 days.
func NewLocker(store concurrency.Store, interval time.Duration) *Locker {
	return &Locker{store, min(interval, kv.MaxLeaseTTL-24*time.Hour)}
}

// Lock returns an error unless this replica may run the job. It never waits for another replica,
// and at most 5 s for the store.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	if l.interval <= 0 {
		return nil, fmt.Errorf("%w: the least interval is %v, but must be positive", kv.ErrInvalidArgument, l.interval)
	}
	tick := time.Now()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	started := "started/" + url.PathEscape(job)
	last, err := l.lastStart(ctx, started, tick)
	if err != nil {
		return nil, err
	}
	running, err := concurrency.TryAcquire(ctx, l.store, "running/"+url.PathEscape(job), concurrency.LockConfig{})
	if errors.Is(err, concurrency.ErrLocked) {
		return nil, ErrRunning
	} else if err != nil {
		return nil, err
	}
	// The key outlasts the interval by the longest time that a call can be late. So if it is
	// absent, the start was long enough before the tick.
	start := kv.SetOp(started, nil)
	start.TTL = l.interval + timeout
	res, err := l.store.Txn(ctx, kv.Txn{If: []kv.Compare{kv.RevisionIs(started, last)}, Then: []kv.Op{start},
		Else: []kv.Op{kv.TxnOp(kv.Txn{If: []kv.Compare{kv.Absent(started)}, Then: []kv.Op{start}})}}) // the last one may have expired meanwhile
	switch {
	case err == nil && !res.Succeeded && !res.Results[0].Txn.Succeeded:
		err = ErrTooSoon
	case err == nil && time.Since(tick) > timeout: // the process was paused
		err = context.DeadlineExceeded
	}
	if err != nil {
		running.Release(ctx) // it goes on in the background
		return nil, err
	}
	return lock{running}, nil
}

// lastStart returns the revision of a job's key, or 0 if it is absent. It returns ErrTooSoon unless
// the key was written at least the interval before the tick.
func (l *Locker) lastStart(ctx context.Context, key string, tick time.Time) (kv.Revision, error) {
	// A wrapper of the store could make a Get stale.
	res, err := l.store.Txn(ctx, kv.Txn{Then: []kv.Op{kv.GetOp(kv.Key(key))}})
	if err != nil || len(res.Results[0].Items) == 0 {
		return 0, err
	}
	item := res.Results[0].Items[0]
	lease, err := l.store.TimeToLive(ctx, item.Lease)
	if err == nil && lease.TTL-lease.Remaining-time.Since(tick) < l.interval {
		err = ErrTooSoon
	}
	if errors.Is(err, kv.ErrLeaseNotFound) {
		err = nil
	}
	return item.ModRevision, err
}

type lock struct{ running *concurrency.Lock }

// Unlock lets the job's next tick run, once the interval has passed.
func (l lock) Unlock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return l.running.Release(ctx)
}
