package queue

import (
	"context"

	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
)

// This file finds the groups that stand still, because the job that has their turn is gone or dead.
// Whoever ends such a job passes its turn on. But that can be a write of its own, so a process that
// dies can leave the turn behind.

// repair checks all turns when Work begins, and whenever rescue asks for that. The workers
// also take turns to check them once in each maxIdle.
func (w *worker[T]) repair() {
	for due := false; !due || w.retry(w.intake, w.q.passAllOn) == nil; {
		select {
		case <-w.repairs:
			due = true
		case now := <-w.repairTick:
			seat := w.seat.Load()
			due = now.UnixNano()/int64(maxIdle)%int64(seat.of) == int64(seat.index)
		case <-w.intake.Done():
			return
		}
	}
}

// passAllOn calls passOn for each job that has a turn, and is gone or dead.
func (q Queue[T]) passAllOn(ctx context.Context) error {
	return kvimpl.NewKeyWalk(ctx, q.keys(), kv.Prefix(turnKeys)).Each(maxRows, divided(func(turns []kv.Item) error {
		var check kv.Txn
		for _, turn := range turns {
			check.Then = append(check.Then, kv.TxnOp(alive(idIn(turn.Key))))
		}
		res, err := q.keys().Txn(ctx, check)
		for i := 0; err == nil && i < len(res.Results); i++ {
			if !succeeded(res.Results[i]) {
				err = q.passOn(ctx, idIn(turns[i].Key))
			}
		}
		return err
	}))
}
