package tables

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/embedded"
	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/queue"
)

// crew describes who works on a queue.
type crew struct {
	stores []concurrency.Store // one for each call of Work
	each   int                 // goroutines of each call
	inTx   bool                // each job writes a result in the Update that finishes it
}

// drain enqueues n jobs, and measures how long the crew takes to finish them.
func (c crew) drain(ctx context.Context, prefix string, n int) (load.Measure, error) {
	q := queue.Queue[string]{Store: c.stores[0], Prefix: prefix + "queue/"}
	const step = 100
	err := load.Each(ctx, 8, (n+step-1)/step, func(ctx context.Context, part int, _ *rand.Rand) error {
		_, err := q.Store.Update(ctx, func(tx *replkv.Tx) (err error) {
			for i := part * step; i < min(n, (part+1)*step) && err == nil; i++ {
				_, err = q.EnqueueIn(tx, value(i))
			}
			return err
		})
		return err
	})
	if err != nil {
		return load.Measure{}, err
	}
	m, err := timed(n, func() error { return c.work(ctx, q, int64(n)) })
	if err != nil {
		return m, err
	}
	left, err := q.Counts(ctx)
	if left != (queue.Counts{}) {
		err = errors.New("jobs are left")
	}
	return m, err
}

func (c crew) work(ctx context.Context, q queue.Queue[string], n int64) error {
	finished := errors.New("finished")
	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var done atomic.Int64
	var wg sync.WaitGroup
	for _, s := range c.stores {
		q := q
		q.Store = s
		wg.Go(func() {
			stop(q.Work(working, c.each, func(_ context.Context, job *queue.Job[string]) (err error) {
				if c.inTx {
					_, err = s.Update(ctx, func(tx *replkv.Tx) error {
						return errors.Join(job.Finish(tx), tx.Set("results/"+job.ID, []byte(job.Value)))
					})
				}
				if err == nil && done.Add(1) == n {
					stop(finished)
				}
				return err
			}))
		})
	}
	if wg.Wait(); context.Cause(working) != finished {
		return context.Cause(working)
	}
	return nil
}

func jobs(ctx context.Context, c *embedded.Cluster) error {
	draining := func(c crew) func(string) (load.Measure, error) {
		return func(prefix string) (load.Measure, error) { return c.drain(ctx, prefix, *size) }
	}
	spread := func(calls int) (stores []concurrency.Store) {
		for i := range calls {
			stores = append(stores, c.Members[i%len(c.Members)])
		}
		return stores
	}
	return compare(
		contender{"Update without conflicts, 64 callers", concurrently(ctx, 64, func(ctx context.Context, prefix string, i int) error {
			_, err := c.Leader.Update(ctx, func(tx *replkv.Tx) error {
				if _, err := tx.Get(prefix + key(i)); !errors.Is(err, replkv.ErrNotFound) {
					return errors.Join(errors.New("the key is not new"), err)
				}
				return tx.Set(prefix+key(i), []byte(value(i)))
			})
			return err
		})},
		contender{"jobs: 1 Work of 64", draining(crew{[]concurrency.Store{c.Leader}, 64, false})},
		contender{"jobs: 1 Work of 64, with Finish", draining(crew{[]concurrency.Store{c.Leader}, 64, true})},
		contender{"jobs: 1 Work of 64, client", draining(crew{[]concurrency.Store{c.Client}, 64, false})},
		contender{"jobs: 4 Works of 16, on all members", draining(crew{spread(4), 16, false})},
		contender{"jobs: 64 Works of 1, on all members", draining(crew{spread(64), 1, false})})
}
