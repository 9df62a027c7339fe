package quota

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// This file reserves disk space for operations.

var errNoSpaceToWrite = fmt.Errorf("%w: the disk has too little space for a write of this size", kv.ErrQuota)

var errNoSpaceToDelete = fmt.Errorf("%w: the disk is too full for this deletion, because deleted keys take space until they leave the history: "+
	"compact the history or wait for that, delete fewer keys at a time, or free space on the fullest member's disk", kv.ErrQuota)

// A Request is an operation that asks for space.
type Request struct {
	Op  *command.Op
	Err error // why it is refused

	need    need
	refused error // by the latest call of reserveAll
}

// Admit sets Err in each request for which the quota or the disk has no space, and reserves the
// space for the others. It skips requests that have an Err already. It may wait for operations in
// progress, and has no reservation while it waits.
func (q *Quota) Admit(ctx context.Context, batch []Request) Reservation {
	q.refuseGrowth(batch)
	if !q.budget.tight.Load() {
		return Reservation{}
	}
	limit := q.cfg.Limit(ctx)
	var deleted int64
	for r := range pending(batch) {
		r.need, r.Err = q.cost(ctx, limit, r.Op)
		if !r.need.grows {
			deleted += r.need.bytes
		}
	}
	paused := q.paceDeletion(ctx, limit, deleted)
	reservation, err := q.awaitSpace(ctx, limit, batch)
	reservation.paused = paused
	for r := range pending(batch) {
		if r.need.bytes > 0 {
			r.Err = cmp.Or(err, r.refused)
		}
		if r.Err == errNoSpaceToWrite {
			r.Err = cmp.Or(q.Refusal(), r.Err)
		}
	}
	return reservation
}

// pending yields the requests that have no Err.
func pending(batch []Request) iter.Seq[*Request] {
	return func(yield func(*Request) bool) {
		for i := range batch {
			if batch[i].Err == nil && !yield(&batch[i]) {
				return
			}
		}
	}
}

func (q *Quota) refuseGrowth(batch []Request) {
	for r := range pending(batch) {
		r.Err = q.checkGrowth(r.Op)
	}
}

// awaitSpace waits until each request either fits or is refused.
func (q *Quota) awaitSpace(ctx, limit context.Context, batch []Request) (Reservation, error) {
	for began := time.Now(); ; {
		reservation, retry := q.budget.reserveAll(batch, began, q.follows)
		if retry == nil {
			return reservation, nil
		}
		q.refresh()
		select {
		case <-retry:
		case <-ctx.Done():
			return Reservation{}, kv.Ended(ctx)
		case <-limit.Done():
			return Reservation{}, context.Cause(limit)
		}
		q.refuseGrowth(batch)
	}
}

// follows reports whether another member decides if the state may grow.
func (q *Quota) follows() bool {
	_, _, leads := q.cfg.Node.Leader()
	return !leads && q.cfg.Dir.HasPeers()
}

// refresh has the disk measured if that could help a caller that waits.
func (q *Quota) refresh() {
	if q.budget.outdated() {
		wait.Wake(q.remeasure)
	}
}

// Release ends a reservation.
func (q *Quota) Release(c Reservation) {
	if c.paused {
		q.paused.count.Add(-1)
	}
	if c.bytes > 0 {
		q.budget.release(c, q.cfg.Dir.State.State().Revision)
		q.refresh()
	}
}
