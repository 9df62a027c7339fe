package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/queue"
)

// jobs checks that each job that was enqueued is finished in the end, and that no other one runs.
type jobs struct {
	mu       sync.Mutex // protects the fields below
	outcomes []replkv.Outcome
	attempts map[int]int
	finished map[int]bool
}

const jobsPrefix = layersPrefix + "jobs/"

func jobQueue(s concurrency.Store) queue.Queue[int] {
	return queue.Queue[int]{Store: s, Prefix: jobsPrefix, MaxAttempts: 1000, LeaseTTL: 2 * time.Second, Backoff: func(int) time.Duration { return 200 * time.Millisecond }}
}

func (j *jobs) begin(context.Context, *Load) error {
	j.attempts, j.finished = map[int]int{}, map[int]bool{}
	return nil
}

func (j *jobs) clients(r *Load) []func(context.Context) {
	producer := r.newCaller()
	out := []func(context.Context){func(ctx context.Context) {
		for n := 0; ctx.Err() == nil; n++ {
			store, _ := producer.store()
			call, cancel := context.WithTimeout(ctx, producer.timeout())
			_, err := jobQueue(store).Enqueue(call, n)
			cancel()
			j.outcomes = append(j.outcomes, replkv.OutcomeOf(err))
			wait.Pause(ctx, nil, time.Duration(1+producer.rng.IntN(600))*time.Millisecond)
		}
	}}
	for range 2 {
		c := r.newCaller()
		out = append(out, func(ctx context.Context) {
			for ; ctx.Err() == nil; c.rest(ctx) {
				store, id := c.store()
				if err := jobQueue(store).Work(ctx, 2, j.do); ctx.Err() == nil && id == "remote" && !r.excused(err) {
					r.fail("a remote worker has given up: %v", err)
				}
				c.move()
			}
		})
	}
	return out
}

// do fails the first attempt of some jobs, and takes a while for others.
func (j *jobs) do(ctx context.Context, job *queue.Job[int]) error {
	n := job.Value
	j.mu.Lock()
	j.attempts[n]++
	first := j.attempts[n] == 1
	j.mu.Unlock()
	if err := wait.Pause(ctx, nil, time.Duration(n%4*n%7)*100*time.Millisecond); err != nil || first && n%5 == 0 {
		return errors.Join(err, errors.New("the attempt has failed"))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.finished[n] = true
	return nil
}

// settle works until the queue is empty.
func (j *jobs) settle(ctx context.Context, r *Load) {
	q := jobQueue(r.firstUp())
	working, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { q.Work(working, 16, j.do) })
	r.await(ctx, func() error {
		if left, err := q.Counts(ctx); err != nil || left != (queue.Counts{}) {
			return fmt.Errorf("the queue has %+v: %v", left, err)
		}
		return nil
	})
	cancel()
	wg.Wait()
	r.awaitExpiry(ctx, jobsPrefix)
}

func (j *jobs) check(r *Load) {
	for n, outcome := range j.outcomes {
		if outcome == replkv.OutcomeDone && !j.finished[n] {
			r.fail("job %d was enqueued, and is lost after %d attempts", n, j.attempts[n])
		} else if outcome == replkv.OutcomeNotDone && j.attempts[n] > 0 {
			r.fail("job %d has run, although it was reported as not enqueued", n)
		}
	}
	r.cfg.Count(CountJobs, len(j.finished))
}
