package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file runs the jobs of a group in order. One of them has the group's turn, and is a job like
// any other: it is ready, runs, backs off and is rescued. The others stand in the group's line, as
// jobs that are delayed for ever. So a worker that knows nothing of groups cannot reorder them.
//
// Invariant: if a group's line has jobs, exactly one key below turnKeys begins with the group's
// prefix. That key outlasts its job until handOver replaces it; see also repair.go.
//
// A job's place in the line is the revision at which it was committed. Its key cannot hold that,
// because the key is chosen before the commit. A counter could, but all Updates that add a job to the
// group would conflict. So the key holds the revision at which the Update began, and nextInLine
// finds the earliest commit among the first few keys.

// Group makes the jobs with one key run one at a time, in the order of their commits. The jobs of one
// Update keep the order of the calls. Groups take turns with each other, and with other jobs. The key
// must not be empty, and Group cannot be combined with Delay or Unique.
//
// A job keeps the later ones waiting until it has finished, is canceled or is a dead letter, and so
// also during its backoff. They count as delayed meanwhile; see [Queue.GroupBacklogAge]. After
// [Job.Finish] or [Queue.Abort], the next job may begin before the function has returned. Jobs can also overlap where one job can run twice, as with a stalled worker.
//
// Adding a job reads no key, so Updates that add to one group do not conflict. The caller must be
// allowed to read and write the queue's "turns/". The store's MaxTxnOps must be at least 12.
func Group(key string) Option {
	return func(o *options) {
		o.grouped = true
		o.groupKey = key
	}
}

const (
	// never is the time at which a job in a line is due.
	never = "99991231T000000.000000000"
	// heldPlace comes before all other places in a line. See hold.
	heldPlace = "-/-"
)

// line returns how the keys in the line of a job's group begin.
func line(id string) string { return lineKeys + id[:groupPrefixLength] + "/" }

func lineKey(id, place string) string { return line(id) + place + "/" + never + "/" + id }

func turnsOf(id string) kv.Range { return kv.Prefix(turnKeys + id[:groupPrefixLength]) }

func inLine(key string) bool { return strings.HasPrefix(key, lineKeys) }

// sortable returns a revision with a fixed width, so that revisions sort correctly.
func sortable(rev kv.Revision) string { return fmt.Sprintf("%016x", int64(rev)) }

// past returns the part of r that follows all keys in a folder, which has no slash at its end.
func past(r kv.Range, folder string) kv.Range { return r.After(folder + "/\xff") }

func noKeys(r kv.Range) kv.Compare {
	return kv.Compare{
		Range:  r,
		Target: kv.TargetVersion,
		Is:     kv.Equal,
	}
}

// giveTurn returns the steps that give a job its group's turn, and make it ready. The turn holds the time
// in the ready key, so that the job can be found by its ID.
func giveTurn(id string) (turn, ready kv.Op) {
	now := stamp(time.Now())
	return kv.SetOp(turnKeys+id, []byte(now)), kv.SetOp(readyKey(now, id), nil)
}

// join gives a job the turn if that is free when own commits, and otherwise a place in the line.
func join(own *kv.Tx, id string) error {
	return own.AddStep(func(name string, n int) kv.Txn {
		place := fmt.Sprintf("%s/%s/%05x", sortable(own.Revision()), name, n)
		turn, ready := giveTurn(id)
		return kv.Txn{
			If:   []kv.Compare{noKeys(turnsOf(id))},
			Then: []kv.Op{turn, ready},
			Else: []kv.Op{history{Since: time.Now().UnixMilli()}.setOp(lineKey(id, place))},
		}
	})
}

// committed returns the place of a job in its line.
func (p position) committed() kv.Revision { return cmp.Or(p.Committed, p.rev) }

// nextInLine returns the job in rest that was committed first, or the zero position. The search ends
// at the first Update that began after a commit that it has seen. A stale answer will do, because
// newer jobs come later.
func (q Queue[T]) nextInLine(ctx context.Context, rest kv.Range, rev kv.Revision) (next position, _ error) {
	for page := 4; ; page = min(4*page, maxRows) {
		jobs, err := q.list(ctx, rest, kv.Limit(page), kv.AtLeast(rev), kv.ReadAt(&rev))
		var update string // the folder of the latest job's Update
		for _, p := range jobs {
			began, after, _ := strings.Cut(strings.TrimPrefix(p.key, line(p.id)), "/")
			if next.rev != 0 && began >= sortable(next.committed()) {
				return next, nil
			}
			if next.rev == 0 || p.committed() < next.committed() {
				next = p
			}
			name, _, _ := strings.Cut(after, "/")
			update = line(p.id) + began + "/" + name
		}
		if len(jobs) < page {
			return next, err
		}
		rest = past(rest, update)
	}
}

// handOver returns a transaction that passes a job's turn to the next job, or deletes it if the line
// is empty. It fails if that is no longer right, and a full store admits it. It is empty unless the job
// still has the turn that it had at rev. A later one belongs to a job that was retried.
func (q Queue[T]) handOver(ctx context.Context, id string, rev kv.Revision) (kv.Txn, error) {
	turns, err := q.list(ctx, turnsOf(id), kv.AtLeast(rev), kv.KeysOnly())
	own := slices.IndexFunc(turns, func(turn position) bool { return turn.id == id && turn.rev <= rev })
	if own < 0 {
		return kv.Txn{}, err
	}
	txn := turns[own].leave()
	if len(turns) > 1 { // a copy has brought an old turn back, and only the last one may be passed on
		txn.If = append(txn.If, kv.Exists(turns[(own+1)%len(turns)].key))
		return txn, nil
	}
	waiting := past(kv.Prefix(line(id)), line(id)+heldPlace)
	next, err := q.nextInLine(ctx, waiting, rev)
	if next.id == id { // if the job still has the turn, a copy has brought its place back; otherwise it was retried
		txn.Then = []kv.Op{kv.TxnOp(next.leave())}
		if _, err := q.keys().Txn(ctx, txn); err != nil {
			return kv.Txn{}, err
		}
		return q.handOver(ctx, id, rev)
	}
	if next.rev == 0 {
		txn.If = append(txn.If, noKeys(waiting))
		return txn, err
	}
	txn.If = append(txn.If, kv.RevisionIs(next.key, next.rev))
	turn, ready := giveTurn(next.id)
	return with(txn, turn, kv.TxnOp(next.leave(ready))), err
}

// alive returns a transaction that succeeds unless a job is gone or dead.
func alive(id string) kv.Txn {
	return kv.Txn{If: []kv.Compare{kv.Exists(valueKeys + id), kv.Absent(deadKeys + id)}}
}

// passOn passes on the turn of a job that is gone or dead. It does nothing for any other job. A
// dead letter cannot come back with the same turn, because Retry first passes that on.
func (q Queue[T]) passOn(ctx context.Context, id string) error {
	for isGrouped(id) {
		now, err := q.keys().Txn(ctx, alive(id))
		if err != nil || now.Succeeded {
			return err
		}
		txn, err := q.handOver(ctx, id, now.Revision)
		if err != nil || txn.Then == nil {
			return err
		}
		if res, err := q.keys().Txn(ctx, txn); err != nil || res.Succeeded {
			return err
		}
	}
	return nil
}

// finishGrouped removes a job that has run, and passes its turn on. That takes one write, unless the
// line changes meanwhile.
func (w *worker[T]) finishGrouped(ctx context.Context, p position) error {
	step, err := w.q.handOver(ctx, p.id, p.rev)
	if err != nil {
		return err
	}
	res, err := w.finish(ctx, p, with(p.remove(), kv.TxnOp(step)))
	if kv.OutcomeOf(err) != kv.OutcomeDone {
		return err
	}
	if step.Then != nil && lastSucceeded(res) {
		return nil
	}
	return w.q.passOn(ctx, p.id)
}

// retryGrouped puts a dead letter at the end of its group's line.
func (q Queue[T]) retryGrouped(ctx context.Context, id string) error {
	err := q.validate()
	for hasTurn := true; hasTurn && err == nil; {
		_, err = q.keys().Update(ctx, func(own *kv.Tx) error {
			items, err := own.GetMany(deadKeys+id, turnKeys+id)
			if err != nil {
				return err
			}
			if _, dead := items[deadKeys+id]; !dead {
				return notDone(kv.ErrNotFound)
			}
			if _, hasTurn = items[turnKeys+id]; hasTurn {
				return nil
			}
			return errors.Join(own.Delete(deadKeys+id), join(own, id))
		})
		if err == nil && hasTurn {
			err = q.passOn(ctx, id)
		}
	}
	return err
}
