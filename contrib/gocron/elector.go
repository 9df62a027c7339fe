package replkvgocron

import (
	"context"
	"errors"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
)

// ErrNotLeader means that another replica leads, or that the Elector is closed.
var ErrNotLeader = errors.New("this replica does not lead")

// Elector implements gocron.Elector. It is safe for concurrent use.
//
// It promises only that there is one leader at a time. gocron does not tell it which tick is due, so a new leader with a late
// clock repeats a tick of the old one. It also does not stop a job whose replica has lost the leadership.
type Elector struct {
	store concurrency.Store

	turn   chan struct{} // has an element while a call uses the fields below
	lock   *concurrency.Lock
	closed bool
}

// NewElector returns an Elector that uses the keys below "leader/". The first replica that asks becomes the leader. If it
// dies, another takes over at its first tick that is 15 s later.
func NewElector(store concurrency.Store) *Elector {
	return &Elector{store: store, turn: make(chan struct{}, 1)}
}

func (e *Elector) enter(ctx context.Context) error {
	select {
	case e.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// IsLeader returns nil if the store confirms that this replica leads. It waits at most 5 s for the store.
func (e *Elector) IsLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := e.enter(ctx); err != nil {
		return err
	}
	defer func() { <-e.turn }()
	if e.closed {
		return ErrNotLeader
	}
	if e.lock != nil && e.lock.Err() == nil { // a process that was paused may not have noticed the loss yet
		if res, err := e.store.Txn(ctx, kv.Txn{If: []kv.Compare{e.lock.IsOwner()}}); err != nil || res.Succeeded {
			return err
		}
	}
	if e.lock != nil {
		e.lock.Release(ctx) // it is lost, but its key may still stand in the way
	}
	var err error
	if e.lock, err = concurrency.TryAcquire(ctx, e.store, "leader", concurrency.LockConfig{}); errors.Is(err, concurrency.ErrLocked) {
		return ErrNotLeader
	}
	return err
}

// Close lets another replica lead at once. Call it after the scheduler's Shutdown, and before the store is closed.
func (e *Elector) Close(ctx context.Context) error {
	e.turn <- struct{}{} // IsLeader returns within its patience
	defer func() { <-e.turn }()
	if e.closed = true; e.lock == nil {
		return nil
	}
	if err := e.lock.Release(ctx); !errors.Is(err, concurrency.ErrSessionEnded) {
		return err
	}
	return nil
}
