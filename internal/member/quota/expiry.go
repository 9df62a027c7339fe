package quota

import (
	"context"
	"sync"

	"github.com/replkv/replkv/internal/base/wait"
)

// This file reserves disk space for the expiry of keys with a TTL.

// roundBytes is about what a round of expiry writes if its keys are long.
const roundBytes = 4 << 20

// expiryRound is the round of expiry that is being gathered or applied.
type expiryRound struct {
	mu       sync.Mutex // taken before budget.mu
	reserved Reservation
}

func expiryBytes(keys, keyBytes uint64) int64 {
	return int64((keys+1)*rowBytes + keyCopies*keyBytes)
}

// MayExpire reports whether the disk has space to delete the keys of a lease that a TTL has created.
// It does not block.
func (q *Quota) MayExpire(keys, keyBytes uint64) bool {
	if !q.budget.tight.Load() {
		return true
	}
	c, ok, _ := q.tryDeletion(expiryBytes(keys, keyBytes))
	q.budget.release(c, q.cfg.Dir.State.State().Revision+1)
	return ok
}

// ReserveExpiry is like MayExpire, but adds the lease to a round whose space stays reserved until
// PaceExpiry. It also keeps the round small enough to be compacted. After a refusal, soon
// reports that the lease only has to wait briefly for other deletions.
func (q *Quota) ReserveExpiry(keys, keyBytes uint64) (ok, soon bool) {
	if !q.budget.tight.Load() {
		return true, false
	}
	bytes := expiryBytes(keys, keyBytes)
	q.round.mu.Lock()
	defer q.round.mu.Unlock()
	if !q.budget.leavesSpaceToCompact(q.round.reserved.bytes, bytes) {
		return false, q.spaceReturnsQuickly()
	}
	c, ok, later := q.tryDeletion(bytes)
	q.round.reserved.bytes += c.bytes
	q.round.reserved.deep += c.deep
	return ok, later && q.spaceReturnsQuickly()
}

// spaceReturnsQuickly reports whether the store is not full, and its peers allow whole rounds.
func (q *Quota) spaceReturnsQuickly() bool {
	b := &q.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return !q.Exceeded.Load() && (!b.limit.active.Load() || b.limit.freeBytes >= roundBytes)
}

// tryDeletion reserves space for a deletion that cannot wait. If later is true, it may fit after
// another measurement.
func (q *Quota) tryDeletion(bytes int64) (c Reservation, ok, later bool) {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	ok, retry := q.budget.reserveLocked(&c, deletionOf(bytes))
	if retry != nil {
		wait.Wake(q.remeasure)
	}
	return c, ok, retry != nil
}

// PaceExpiry comes between two rounds of expiry. It ends the reservation of the first, and waits
// like a deletion.
func (q *Quota) PaceExpiry(ctx context.Context) {
	q.Release(q.round.end())
	// The flush of the previous round may be about to begin, so that Pebble still seems to rest.
	if q.outrunsCompactions(roundBytes) || !q.budget.leavesSpaceToCompact(q.cfg.Dir.Unflushed(), roundBytes) {
		q.awaitCompactions(ctx, ctx, roundBytes)
	}
}

func (r *expiryRound) end() Reservation {
	r.mu.Lock()
	defer r.mu.Unlock()
	reserved := r.reserved
	r.reserved = Reservation{}
	return reserved
}
