package quota

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/store/disk"
)

// This file keeps deletions from outrunning Pebble's compactions on a nearly full disk. Their rows
// pile up in level 0, and Pebble cannot compact that in parts. If its copy does not fit, no space
// ever comes back.

const (
	// A deletion waits for at most maxPause, and for at most 1/deadlineShare of its remaining
	// time. It is never refused because of compactions.
	maxPause      = time.Second
	deadlineShare = 4
	pollEvery     = 5 * time.Millisecond
	// minRate is how many bytes a second the waiting deletions may write together, however slow
	// the compactions are. Each has an equal share, so a small one does not wait behind a large one.
	minRate = 128 << 10
)

// pausedDeletions counts the batches that have had to pause, until they have a result.
type pausedDeletions struct {
	count    atomic.Int64
	draining atomic.Bool // later batches are not counted
}

// Drain waits briefly for the results of the deletions that have paused so far, so that a member
// that is shutting down does not refuse them. Ending their pauses instead could fill the disk.
func (q *Quota) Drain(ctx context.Context) {
	q.paused.draining.Store(true)
	ctx, cancel := context.WithTimeout(ctx, min(2*maxPause, wait.TimeLeft(ctx, ctx)/deadlineShare))
	defer cancel()
	for ctx.Err() == nil && q.paused.count.Load() > 0 {
		wait.Pause(ctx, nil, pollEvery)
	}
}

// paceDeletion precedes a batch that deletes so many bytes. It reports whether q.paused counts it.
func (q *Quota) paceDeletion(ctx, limit context.Context, bytes int64) (counted bool) {
	if bytes == 0 || !q.outrunsCompactions(bytes) {
		return false
	}
	counted = !q.paused.draining.Load()
	if counted {
		q.paused.count.Add(1)
	}
	q.awaitCompactions(ctx, limit, bytes)
	return counted
}

// awaitCompactions waits while deletions of so many bytes would outrun the compactions. If ctx has
// no deadline, that of limit applies.
func (q *Quota) awaitCompactions(ctx, limit context.Context, bytes int64) {
	pause, cancel := context.WithTimeout(ctx, min(maxPause, wait.TimeLeft(ctx, limit)/deadlineShare))
	defer cancel()
	began := time.Now()
	for wait.Pause(pause, nil, pollEvery) == nil {
		share := int64(time.Since(began).Seconds()*minRate) / max(1, q.paused.count.Load())
		if bytes <= share || limit.Err() != nil || !q.outrunsCompactions(bytes) {
			return
		}
	}
}

func (q *Quota) outrunsCompactions(bytes int64) bool {
	return q.budget.tight.Load() && !q.budget.leavesSpaceToCompact(q.cfg.Dir.State.Backlog(), bytes)
}

// leavesSpaceToCompact reports whether a backlog can still be copied after a deletion has added so
// many bytes to it.
func (b *budget) leavesSpaceToCompact(backlog, bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	step := disk.Step(b.disk.Total)
	if b.disk.Total == 0 || backlog <= 2*step { // one memtable is no backlog
		return true
	}
	free := b.disk.Free - (b.reserved - b.seen) - bytes
	// The level below level 0 is copied too. Besides its 4 steps, it may still have the previous
	// backlog. And a second compaction may have begun before the disk was nearly full.
	copied := 3*(backlog+bytes) + 4*step
	return copied <= free-2*disk.LastMargin
}
