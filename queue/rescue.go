package queue

import (
	"context"
	"errors"
	"slices"

	"github.com/replkv/replkv/kv"
)

var errOrphan = errors.New("the worker died or lost its lease")

// rescue ends the attempts of workers whose leases have ended, and then waits until another lease ends.
// All workers do this, so that it does not depend on any one of them.
func (w *worker[T]) rescue(ctx context.Context) error {
	var rev kv.Revision
	running, err := w.list(ctx, kv.Prefix(runningKeys), kv.ReadAt(&rev))
	if err != nil {
		return err
	}
	alive := map[string]bool{}
	for item, err := range w.keys.Scan(ctx, kv.Prefix(workerKeys), kv.AtLeast(rev), kv.AtRevision(rev)) {
		if err != nil {
			return err
		}
		alive[item.Key[len(workerKeys):]] = true
	}
	for _, p := range slices.DeleteFunc(running, func(p position) bool { return alive[p.worker] }) {
		if err := w.fail(ctx, p, errOrphan, false); err != nil {
			return err
		}
	}
	return w.awaitChange(ctx, workerKeys, rev, kv.OnlyDeletes())
}
