package traffic

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// oldJob is the value of the jobs that do not come from the traffic.
const oldJob = -1

func (s *scene) addJobs(n int, delay time.Duration) []string {
	ids := make([]string, n)
	value(s.leader.Update(s.Context(), func(tx *kv.Tx) (err error) {
		for i := 0; i < n && err == nil; i++ {
			ids[i], err = s.queue(s.leader).EnqueueIn(tx, oldJob, queue.Delay(delay))
		}
		return err
	}))(s)
	return ids
}

// workUntil runs a worker whose old jobs fail, until the queue has that many dead letters.
func workUntil(ctx context.Context, q queue.Queue[int], dead int) error {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	defer func() { <-stopped }()
	defer cancel()
	go func() {
		defer close(stopped)
		q.Work(ctx, 32, func(_ context.Context, job *queue.Job[int]) error {
			if job.Value == oldJob {
				return errors.New("an old job")
			}
			return nil
		})
	}()
	for {
		if _, err := q.BacklogAge(ctx); err != nil {
			return err
		}
		if n, err := q.Counts(ctx); err != nil || n.Dead == int64(dead) {
			return err
		}
		time.Sleep(roundTrip)
	}
}

func (s *scene) wantOldJobs(ctx context.Context, state queue.State, want int) error {
	jobs, err := collect(s.queue(s.store).Jobs(ctx, state))
	n := 0
	for _, job := range jobs {
		if job.Value == oldJob {
			n++
		}
	}
	if err == nil && n != want {
		err = fmt.Errorf("%d old jobs are %s, want %d", n, state, want)
	}
	return err
}

var listJobs = operation{name: "Jobs DeadLetters (queue dead)", history: true,
	prepare: func(s *scene) {
		s.dead = s.addJobs(3, 0)
		s.must(workUntil(s.Context(), s.queue(s.leader), len(s.dead)))
		s.delayed = s.addJobs(s.records/2, 2*time.Hour) // after those of the traffic
		s.addJobs(s.records/2, 0)
	},
	run: func(ctx context.Context, s *scene) error {
		dead, err := collect(s.queue(s.store).DeadLetters(ctx))
		return errors.Join(err, atLeast(len(dead), len(s.dead)), s.wantOldJobs(ctx, queue.Ready, s.records/2))
	}}

var moveJobs = operation{name: "Job Cancel Reschedule Retry Discard (queue retry, queue discard)", history: true,
	run: func(ctx context.Context, s *scene) error {
		q := s.queue(s.store)
		for id, want := range map[string]queue.State{s.delayed[0]: queue.Delayed, s.dead[0]: queue.Dead} {
			if state, _, err := q.Job(ctx, id); err != nil {
				return err
			} else if state != want {
				return fmt.Errorf("job %s is %s, want %s", id, state, want)
			}
		}
		return errors.Join(q.Cancel(ctx, s.delayed[0]), q.Reschedule(ctx, s.delayed[1], 0), q.Retry(ctx, s.dead[0]), q.Discard(ctx, s.dead[1]))
	},
	check: func(s *scene) {
		s.must(s.wantOldJobs(s.Context(), queue.Ready, s.records/2+2))
		s.must(s.wantOldJobs(s.Context(), queue.Delayed, s.records/2-2))
		s.must(s.wantOldJobs(s.Context(), queue.Dead, 1))
	}}

var purgeable = []queue.State{queue.Delayed, queue.Dead, queue.Ready}

var purge = operation{name: "Purge",
	run: func(ctx context.Context, s *scene) (err error) {
		for _, state := range purgeable {
			err = errors.Join(err, errOf(s.queue(s.store).Purge(ctx, state)))
		}
		return err
	},
	check: func(s *scene) {
		for _, state := range purgeable {
			s.must(s.wantOldJobs(s.Context(), state, 0))
		}
	}}

// work gets through a backlog, and stops although jobs keep arriving.
var work = operation{name: "Work Counts BacklogAge GroupBacklogAge RunningAge", history: true,
	prepare: func(s *scene) { s.addJobs(10, 0) },
	run: func(ctx context.Context, s *scene) error {
		q := s.queue(s.store)
		return errors.Join(workUntil(ctx, q, 10), errOf(q.GroupBacklogAge(ctx)), errOf(q.RunningAge(ctx)))
	}}
