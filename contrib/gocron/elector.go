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
// It promises only that there is one leader at a time. gocron does not tell it which tick is due,
// so a new leader with a late clock repeats a tick of the old one. It also does not stop a job
// whose replica has lost the leadership.
type Elector struct {
	store concurrency.Store

	slot   chan struct{} // has an element while a call uses the fields below
	lock   *concurrency.Lock
	closed bool
}

// NewElector returns an Elector that uses the keys below "leader/". The first replica that asks
// becomes the leader. If it dies, another takes over at its first tick that is 15 s later.
func NewElector(store concurrency.Store) *Elector {
	return &Elector{store: store, slot: make(chan struct{}, 1)}
}

func (e *Elector) enter(ctx context.Context) error {
	select {
	case e.slot <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// IsLeader returns nil if the store confirms that this replica leads. It waits at most 5 s for the
// store.
func (e *Elector) IsLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	held, err := e.campaign(ctx, nil)
	if err != nil {
		return err
	}
	// A process that was paused may not have noticed a loss yet. All jobs of a tick ask at once, so
	// this takes no slot.
	res, err := e.store.Txn(ctx, kv.Txn{If: []kv.Compare{held.IsOwner()}})
	if err == nil && !res.Succeeded {
		_, err = e.campaign(ctx, held)
	}
	return err
}

// campaign returns the lock that this replica believes to hold, unless that is lost. Otherwise it
// tries to get one.
func (e *Elector) campaign(ctx context.Context, lost *concurrency.Lock) (_ *concurrency.Lock, err error) {
	if err := e.enter(ctx); err != nil {
		return nil, err
	}
	defer func() { <-e.slot }()
	switch {
	case e.closed:
		return nil, ErrNotLeader
	case e.lock != nil && e.lock != lost && e.lock.Err() == nil:
		return e.lock, nil
	case e.lock != nil:
		e.lock.Release(ctx) // its key may still stand in the way
	}
	if e.lock, err = concurrency.TryAcquire(ctx, e.store, "leader", concurrency.LockConfig{}); errors.Is(err, concurrency.ErrLocked) {
		err = ErrNotLeader
	}
	return e.lock, err
}

// Close lets another replica lead at once. Call it after the scheduler's Shutdown, and before the
// store is closed.
func (e *Elector) Close(ctx context.Context) error {
	e.slot <- struct{}{} // IsLeader returns within its timeout
	defer func() { <-e.slot }()
	e.closed = true
	if e.lock == nil {
		return nil
	}
	if err := e.lock.Release(ctx); !errors.Is(err, concurrency.ErrSessionEnded) {
		return err
	}
	return nil
}
