package queue

import (
	"context"
	"strings"
	"sync"

	"github.com/replkv/replkv/kv"
)

// This file keeps the marks, by which the jobs with a key of Unique are found. A mark holds the
// moving key of a job, and moves with it:
//
//   - A job that waits has a mark of its own.
//   - A job that is claimed has the turn, which is the one mark that all its twins compete for.
//   - A dead letter has none, so it costs nothing.
//
// Older releases move jobs and leave the marks behind. So a mark counts only if its job is where it
// says, and whoever meets a stale one deletes it. Such a job gets a mark again with its next claim.
//
// The values could show which jobs have a key, and older releases would clean those up. But they
// include the dead letters, and do not prove that a job has yet to begin.

func turnKey(id string) string { return uniqueKeys + id[:uniquePrefixLength] }

// waitingMark returns the mark for a waiting key. It differs for each, because a full store admits
// only puts that replace another key.
func waitingMark(key string) string {
	place, id := key[len(waitingKeys):strings.LastIndex(key, "/")], idIn(key)
	return uniqueKeys + id + "/" + strings.ReplaceAll(place, "/", "-")
}

// waitingMarks returns the marks of the waiting jobs whose IDs begin with prefix.
func waitingMarks(prefix string) kv.Range {
	return kv.Prefix(uniqueKeys + prefix).After(uniqueKeys + prefix)
}

func setWaitingMark(key string) kv.Op { return kv.SetOp(waitingMark(key), []byte(key)) }

// replaceMark returns a step that deletes a mark and runs ops, if the mark has this revision.
func replaceMark(key string, rev kv.Revision, ops ...kv.Op) kv.Op {
	return kv.TxnOp(position{key: key, rev: rev}.leave(ops...))
}

// markKey returns the mark that was written together with p's key, if p has any.
func (p position) markKey() string {
	if strings.HasPrefix(p.key, waitingKeys) && !p.Claimed {
		return waitingMark(p.key)
	}
	return turnKey(p.id)
}

// takeTurn adds to the claim of a waiting job that it needs the turn, and takes it. claimed is the
// job's new key. On a full store, only a job that has a mark can take the turn.
func (p position) takeTurn(claim kv.Txn, claimed string, full bool) kv.Txn {
	claim.If = append(claim.If, kv.Absent(turnKey(p.id)))
	take := kv.SetOp(turnKey(p.id), []byte(claimed))
	if full {
		return with(claim, replaceMark(waitingMark(p.key), p.rev, take))
	}
	return with(claim, kv.DeleteOp(kv.Key(waitingMark(p.key))), take)
}

type mark struct {
	key   string
	rev   kv.Revision
	job   position // zero if the job has moved
	stale bool
}

func (q Queue[T]) viewMarks(ctx context.Context, r kv.Range, limit int) (marks []mark, err error) {
	err = q.keys().View(ctx, func(own *kv.ReadTx) error {
		marks, err = q.readMarks(own, r, limit)
		return err
	})
	return marks, err
}

// readMarks returns the first marks in r, with their jobs.
func (q Queue[T]) readMarks(own *kv.ReadTx, r kv.Range, limit int) ([]mark, error) {
	var rows []kv.Item
	var keys []string
	for row, err := range own.Scan(r, kv.Limit(limit)) {
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
		keys = append(keys, witnesses(string(row.Value))...)
	}
	items, err := own.GetMany(keys...)
	if err != nil {
		return nil, err
	}
	marks := make([]mark, len(rows))
	for i, row := range rows {
		m := mark{key: row.Key, rev: row.ModRevision, stale: true}
		for _, key := range witnesses(string(row.Value)) {
			m.stale = m.stale && items[key].Key == ""
		}
		if item, exists := items[string(row.Value)]; exists {
			if m.job, err = q.parse(item); err != nil {
				return nil, err
			}
			m.stale = m.job.Claimed && m.job.state() != Running // a claim without a lease has run out
		}
		marks[i] = m
	}
	return marks, nil
}

// witnesses returns the keys of which one must exist for a mark with this moving key to count. A
// turn outlasts Finish until the function has returned, or its worker has died.
func witnesses(key string) []string {
	if claim, running := strings.CutPrefix(key, runningKeys); running {
		worker, _, _ := strings.Cut(claim, "/")
		return []string{key, workerKeys + worker}
	}
	if strings.HasPrefix(key, waitingKeys) {
		return []string{key}
	}
	return nil
}

func (w *worker[T]) deleteStale(ctx context.Context, marks []mark) error {
	var steps []kv.Op
	for _, m := range marks {
		if m.stale {
			steps = append(steps, replaceMark(m.key, m.rev))
		}
	}
	if len(steps) == 0 {
		return nil
	}
	return divided(func(some []kv.Op) error { return w.commit(ctx, kv.Txn{Then: some}) })(steps)
}

// A call of Work checks sweepMarks marks after its first attempt at a unique job, and then after
// each sweepEvery. That is faster than jobs can leave marks, and costs other queues nothing.
const sweepEvery, sweepMarks = 16, 64

// sweeper is how far a call of Work has come in checking all marks.
type sweeper struct {
	mu       sync.Mutex
	attempts int
	after    string
}

// sweep deletes stale marks of keys that may never be used again. After an error, a later call
// tries again.
func (w *worker[T]) sweep(ctx context.Context) {
	s := &w.sweeper
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	s.attempts++
	if s.attempts%sweepEvery != 1 {
		return
	}
	marks, err := w.q.viewMarks(ctx, kv.Prefix(uniqueKeys).After(max(s.after, uniqueKeys)), sweepMarks)
	if err != nil || w.deleteStale(ctx, marks) != nil {
		return
	}
	s.after = ""
	if len(marks) == sweepMarks {
		s.after = marks[sweepMarks-1].key
	}
}
