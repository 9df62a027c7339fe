package quota

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/base/margin"
	"github.com/replkv/replkv/internal/base/wait"
)

// This file keeps deletions from outrunning Pebble's compactions on a nearly full disk. Their rows
// pile up in level 0, and Pebble cannot compact that in parts. If its copy does not fit, no space
// ever comes back.

const (
	// A deletion waits for at most longestPause, and for at most 1/deadlineShare of its remaining
	// time. It is never refused because of compactions.
	longestPause  = time.Second
	deadlineShare = 4
	pollEvery     = 5 * time.Millisecond
	// roundBytes is about what a round of expiry writes if its keys are long.
	roundBytes = 4 << 20
)

// PaceExpiry precedes a round of expiry, and waits like a deletion.
func (q *Quota) PaceExpiry(ctx context.Context) { q.paceDeletion(ctx, ctx, roundBytes) }

// paceDeletion waits while deletions of so many bytes would outrun the compactions. If ctx has no
// deadline, that of limit applies.
func (q *Quota) paceDeletion(ctx, limit context.Context, bytes int64) {
	if bytes == 0 || !q.outrunsCompactions(bytes) {
		return
	}
	pause, cancel := context.WithTimeout(ctx, min(longestPause, wait.TimeLeft(ctx, limit)/deadlineShare))
	defer cancel()
	for wait.Pause(pause, nil, pollEvery) == nil {
		if limit.Err() != nil || !q.outrunsCompactions(bytes) {
			return
		}
	}
}

func (q *Quota) outrunsCompactions(bytes int64) bool {
	return q.budget.tight.Load() && !q.budget.leavesRoomToCompact(hidden.Of(q.cfg.Dir.State).Backlog(), bytes)
}

// leavesRoomToCompact reports whether a backlog can still be copied after a deletion has added so
// many bytes to it.
func (b *budget) leavesRoomToCompact(backlog, bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	step := margin.Step(b.disk.Total)
	if b.disk.Total == 0 || backlog <= 2*step { // one memtable is no backlog
		return true
	}
	free := b.disk.Free - (b.reserved - b.seen) - bytes
	copied := backlog + bytes + 4*step // with the level below level 0
	return copied <= free-2*margin.Last
}
