package queue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

var (
	errOrphan = errors.New("the worker died or lost its lease")
	errStuck  = errors.New("the worker's lease was revoked, and the job did not stop")
)

// rescue ends the attempts of workers whose leases have ended, and stops this worker's aborted ones.
// It then waits until another lease ends. All workers do this, so that it does not depend on any one of them. It ends no attempt
// before truce.
func (w *worker[T]) rescue(ctx context.Context, truce time.Time) error {
	var rev kv.Revision
	running, err := w.q.list(ctx, kv.Prefix(runningKeys), kv.ReadAt(&rev))
	if err != nil {
		return err
	}
	w.stopAborted(running, rev, nil)
	alive := map[string]bool{}
	for item, err := range w.keys.Scan(ctx, kv.Prefix(workerKeys), kv.AtLeast(rev), kv.AtRevision(rev)) {
		if err != nil {
			return err
		}
		alive[item.Key[len(workerKeys):]] = true
	}
	w.seat.Store(seatOf(w.name, alive))
	if w.departed {
		wait.Wake(w.rewritten)        // no watch has covered this worker's key since then
		if w.seat.Load().index == 0 { // one worker is enough
			wait.Wake(w.repairs)
		}
	}
	w.departed = false
	if time.Now().Before(truce) {
		ctx, cancel := context.WithDeadline(ctx, truce)
		defer cancel()
		if err := w.awaitDeparture(ctx, alive, rev); ctx.Err() == nil {
			return err
		}
		return nil
	}
	for _, p := range slices.DeleteFunc(running, func(p position) bool { return alive[p.worker] }) {
		if cause := w.whyLost(p); cause != nil {
			if err := w.fail(ctx, p, cause, false); err != nil {
				return err
			}
			if err := errors.Join(w.passTurn(ctx, p.id, p.rev), w.q.passOn(ctx, p.id)); err != nil {
				return err
			}
		}
	}
	return w.awaitDeparture(ctx, alive, rev)
}

// awaitDeparture waits until a worker's key is deleted after rev. Meanwhile it makes room for
// workers that arrive.
func (w *worker[T]) awaitDeparture(ctx context.Context, alive map[string]bool, rev kv.Revision) error {
	for change, err := range w.keys.Watch(ctx, kv.Prefix(workerKeys), kv.AfterRevision(rev)) {
		if err != nil {
			return err
		}
		for _, e := range change.Events {
			if e.Kind == kv.EventDelete {
				w.departed = true
				return nil
			}
			if e.Item.Key == workerKeys+w.name {
				wait.Wake(w.rewritten)
				if err := w.noticeAbort(ctx, change.Revision); err != nil {
					return err
				}
			}
			alive[e.Item.Key[len(workerKeys):]] = true
		}
		w.seat.Store(seatOf(w.name, alive))
	}
	return nil
}
