package wait

import (
	"context"
	"errors"
	"runtime"
)

// Slots is a semaphore. Sending to it takes a slot.
type Slots chan struct{}

// ProcessorSlots returns a slot for each processor, and at least two.
//
// Dozens of long reads at once would make every other goroutine wait for a processor, and cause an
// election.
func ProcessorSlots() Slots { return make(Slots, max(2, runtime.GOMAXPROCS(0))) }

// take returns false if a context is done first. Nil Slots set no limit.
func (s Slots) take(ctx, limit context.Context) bool {
	if s == nil {
		return true
	}
	select {
	case s <- struct{}{}:
		return true
	case <-ctx.Done():
	case <-limit.Done():
	}
	return false
}

// Take takes a slot. It returns the cause if a context is done first.
func (s Slots) Take(ctx, limit context.Context) error {
	if !s.take(ctx, limit) {
		return cause(ctx, limit)
	}
	return nil
}

// Release gives back a slot from Take.
func (s Slots) Release() {
	if s != nil {
		<-s
	}
}

var (
	errNoSlot    = errors.New("no slot is free")
	errAbandoned = errors.New("the caller has stopped waiting")
)

// OffloadLong is like Offload, for a function that needs a slot only if it turns out to be long.
// From then on, fn must call proceed regularly, and return its error. That ends fn once its caller
// has left. It also ends fn if no slot is free, so that the wait holds neither a worker nor what fn
// has opened. fn then runs again with a slot.
func OffloadLong[T any](ctx, limit context.Context, p *Pool, slots Slots, fn func(proceed func() error) (T, error)) (T, error) {
	wanted := func() error {
		if over(ctx, limit) {
			return errAbandoned
		}
		return nil
	}
	value, err := Offload(ctx, limit, p, func() (T, error) {
		var held Slots
		defer func() { held.Release() }()
		return fn(func() error {
			if held == nil {
				select {
				case slots <- struct{}{}:
					held = slots
				default:
					return errNoSlot
				}
			}
			return wanted()
		})
	}, nil)
	if errors.Is(err, errNoSlot) {
		value, err = OffloadInSlot(ctx, limit, p, slots, func() (T, error) { return fn(wanted) }, nil)
	}
	if errors.Is(err, errAbandoned) {
		err = cause(ctx, limit)
	}
	return value, err
}
