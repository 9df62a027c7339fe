package read

import (
	"context"
	"sync/atomic"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// This file limits how many reads of remote clients load values of unknown size at a time. See
// hint.Slot.

const (
	// smallValue is the size up to which a remote client gets a cached value without a slot.
	smallValue = 32 << 10
	// smallStreak is how many reads in a row must find only small values before the wide slots are used.
	smallStreak = 256
	// wideFactor is how many more slots those are. A slow disk needs many reads at a time.
	wideFactor = 8
)

// remoteSlots are few while reads find large values, and many otherwise.
type remoteSlots struct {
	narrow wait.Slots
	wide   wait.Slots
	streak atomic.Int64 // reads since the last large value, or since the start
}

func newRemoteSlots(n int) *remoteSlots {
	return &remoteSlots{narrow: make(wait.Slots, n), wide: make(wait.Slots, wideFactor*n)}
}

func (s *remoteSlots) take(limit context.Context, slot *hint.Slot) error {
	if s.streak.Load() >= smallStreak {
		if err := slot.Take(limit, s.wide); err != nil || s.streak.Load() >= smallStreak {
			return err
		}
		slot.Release() // another read has found a large value during the wait
	}
	return slot.Take(limit, s.narrow)
}

func (s *remoteSlots) note(largest int) {
	if largest > smallValue {
		s.streak.Store(0)
		return
	}
	s.streak.Add(1)
}

// valuesFromState is like FromState, for a read whose values may be large. largest returns the size of
// the largest value in a result.
func valuesFromState[T any](ctx context.Context, r *Reader, op string, largest func(T) int, read func() (T, error)) (T, error) {
	slot := hint.SlotOf(ctx)
	if slot == nil {
		return FromState(ctx, r, op, read, nil)
	}
	return DespiteDamage(ctx, r, func() (none T, _ error) {
		if err := r.remoteSlots.take(r.limit(ctx, op), slot); err != nil {
			return none, r.Error(op, err)
		}
		value, err := FromDisk(ctx, r, op, read, nil)
		r.remoteSlots.note(largest(value))
		if err != nil { // no slot waits for a repair
			slot.Release()
		}
		return value, err
	})
}

func valueOf(item kv.Item) int { return len(item.Value) }

func largestOf(items []kv.Item) (n int) {
	for i := range items {
		n = max(n, len(items[i].Value))
	}
	return n
}

func largestInTxn(res kv.TxnResult) (n int) {
	for i := range res.Results {
		n = max(n, largestOf(res.Results[i].Items))
	}
	return n
}

func (p Page) largest() int { return largestOf(p.Items) }
