package queue_test

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// metered counts a worker's calls, apart from those for its lease. Each takes callTime.
type metered struct {
	concurrency.Store
	calls *atomic.Int64
}

const callTime = 2 * time.Millisecond

func (s metered) call() { s.calls.Add(1); time.Sleep(callTime) }

func (s metered) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	s.call()
	return s.Store.Get(ctx, key, opts...)
}

func (s metered) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	s.call()
	return s.Store.Txn(ctx, t)
}

func (s metered) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	s.call()
	return s.Store.Scan(ctx, r, opts...)
}

func (s metered) Watch(ctx context.Context, r kv.Range, opts ...kv.WatchOption) iter.Seq2[kv.Change, error] {
	s.call()
	return s.Store.Watch(ctx, r, opts...)
}

// TestCallsPerJob also checks how long jobs wait for an idle worker, on average.
func TestCallsPerJob(t *testing.T) {
	sweep.Heavy(t)
	for _, c := range []struct {
		name                         string
		workers, busy, rounds, burst int
		delay                        time.Duration
		maxCalls                     int64
		maxWait                      time.Duration
	}{
		{name: "one worker", workers: 1, rounds: 20, burst: 1, maxCalls: 3, maxWait: 4 * callTime},
		{name: "100 workers", workers: 100, rounds: 20, burst: 1, maxCalls: 8, maxWait: 4 * callTime},
		{name: "delayed jobs", workers: 100, rounds: 20, burst: 1, delay: 5 * time.Second, maxCalls: 8, maxWait: 4 * callTime},
		{name: "bursts", workers: 100, rounds: 3, burst: 20, maxCalls: 8, maxWait: 10 * callTime},
		{name: "most are busy", workers: 100, busy: 90, rounds: 20, burst: 1, maxCalls: 8, maxWait: 50*time.Millisecond + 4*callTime}, // five steps,
		{name: "backlog", workers: 10, rounds: 1, burst: 200, maxCalls: 7, maxWait: 100 * callTime},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var calls, done, waited atomic.Int64
				db := replkvtest.Open(t)
				q := queue.Queue[time.Time]{Store: db, Prefix: "q/"}
				add := func(n int, due time.Time) {
					_, err := db.Update(t.Context(), func(tx *kv.Tx) (err error) {
						for i := 0; i < n && err == nil; i++ {
							_, err = q.EnqueueIn(tx, due, queue.Delay(time.Until(due)))
						}
						return err
					})
					must(t, err)
					time.Sleep(time.Second)
				}
				worker := q
				worker.Store = metered{db, &calls}
				ended := make(chan error)
				for range c.workers {
					t.Cleanup(func() { <-ended })
					go func() {
						ended <- worker.Work(t.Context(), 1, func(ctx context.Context, j *queue.Job[time.Time]) error {
							if j.Value.IsZero() {
								<-ctx.Done()
								return nil
							}
							waited.Add(int64(time.Since(j.Value)))
							done.Add(1)
							return nil
						})
					}()
				}
				time.Sleep(time.Second)
				add(c.busy, time.Time{})
				calls.Store(0)
				for range c.rounds {
					add(c.burst, time.Now().Add(c.delay))
				}
				time.Sleep(c.delay)
				n := int64(c.rounds * c.burst)
				wait := time.Duration(waited.Load() / n)
				t.Logf("%.1f calls for each job, which waits for %v", float64(calls.Load())/float64(n), wait)
				if done.Load() != n || calls.Load() > n*c.maxCalls || wait > c.maxWait {
					t.Errorf("%d of %d jobs have run; want at most %d calls and %v", done.Load(), n, c.maxCalls, c.maxWait)
				}
			})
		})
	}
}

// More changes arrive during each claim than the worker's buffer holds.
func TestIdleWorkerDoesNotFallBehindItsWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := queue.Queue[time.Time]{
			Store:  replkvtest.Open(t),
			Prefix: "q/",
		}
		add := func(n int, opts ...queue.Option) {
			for range n {
				_, err := q.Enqueue(t.Context(), time.Now(), opts...)
				must(t, err)
			}
		}
		add(30, queue.Delay(time.Hour))
		worker := q
		worker.Store = metered{q.Store, new(atomic.Int64)}
		const jobs = 60
		waits := make(chan time.Duration, jobs)
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		wg.Go(func() {
			worker.Work(t.Context(), jobs, func(_ context.Context, j *queue.Job[time.Time]) error {
				waits <- time.Since(j.Value)
				return nil
			})
		})
		time.Sleep(time.Second)
		for range jobs {
			add(1)
			add(50, queue.Delay(2*time.Hour))
			time.Sleep(callTime / 4)
		}
		for i := range jobs {
			if wait := <-waits; wait > 8*callTime {
				t.Fatalf("job %d has waited for %v", i, wait)
			}
		}
	})
}
