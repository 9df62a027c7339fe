package queue

import (
	"context"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file says how long jobs have been waiting or running, for alerts.

// BacklogAge returns how long the oldest job that is due has been waiting for a worker, or 0 if no
// job is due. A job with a delay or a backoff begins to wait when that has passed. It
// ignores the jobs that wait for their group.
//
// BacklogAge reads two keys, however many jobs there are. It needs a quorum. The result is off by
// the difference between this process's clock and that of the process that has queued the job.
func (q Queue[T]) BacklogAge(ctx context.Context) (time.Duration, error) {
	rev, err := q.revision(ctx)
	if err != nil {
		return 0, err
	}
	over, _ := delays()
	oldest, err := q.due(ctx, over, 1, &rev)
	if len(oldest) == 0 {
		return 0, err
	}
	return max(time.Since(oldest[0].due), 0), nil
}

// GroupBacklogAge returns how long the oldest job has been waiting for earlier jobs of its [Group], or
// 0 if none is. It ignores paused groups. It reads up to 256 of those jobs in each group,
// and is otherwise like BacklogAge.
func (q Queue[T]) GroupBacklogAge(ctx context.Context) (age time.Duration, err error) {
	rev, err := q.revision(ctx)
	if err != nil {
		return 0, err
	}
	paused := map[string]bool{}
	for pause, err := range q.keys().Scan(ctx, kv.Prefix(pausedKeys), kv.KeysOnly(), kv.AtLeast(rev)) {
		if err != nil {
			return 0, err
		}
		paused[pause.Key] = true
	}
	for rest := kv.Prefix(lineKeys); ; {
		jobs, err := q.list(ctx, rest, kv.Limit(maxRows), kv.AtLeast(rev))
		if err != nil {
			return 0, err
		}
		if len(jobs) == 0 {
			return age, nil
		}
		for _, p := range jobs {
			if isGrouped(p.id) && !paused[pauseKey(p.id)] {
				age = max(age, p.age())
			}
		}
		group, _, _ := strings.Cut(jobs[len(jobs)-1].key[len(lineKeys):], "/")
		rest = past(rest, lineKeys+group)
	}
}

// RunningAge returns how long the oldest attempt has been running, or 0 if none is. An attempt whose
// worker has died counts until another worker ends it. RunningAge reads a key for each attempt, and
// is otherwise like BacklogAge.
func (q Queue[T]) RunningAge(ctx context.Context) (age time.Duration, err error) {
	rev, err := q.revision(ctx)
	if err != nil {
		return 0, err
	}
	running, err := q.list(ctx, kv.Prefix(runningKeys), kv.AtLeast(rev))
	for _, p := range running {
		age = max(age, p.age())
	}
	return age, err
}

// age returns the time from Since until now, or 0 if that is unknown.
func (h history) age() time.Duration {
	if h.Since == 0 {
		return 0
	}
	return time.Since(h.since())
}

// revision validates the queue, and returns the current revision. Unlike Revision, a Txn is fresh even
// through a wrapper of the store that adds Local.
func (q Queue[T]) revision(ctx context.Context) (kv.Revision, error) {
	if err := q.validate(); err != nil {
		return 0, err
	}
	now, err := q.keys().Txn(ctx, kv.Txn{})
	return now.Revision, err
}
