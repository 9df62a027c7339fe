package concurrency

import (
	"context"
	"sync"

	"github.com/replkv/replkv/kv"
)

// Token is a fencing token. Each holder of a name has a higher token than the previous holder. The
// token is the revision at which the holder entered the queue.
type Token int64

// holder implements what Mutex and Election have in common: holding the first place in a queue.
type holder struct {
	s    *Session
	name string

	mu   sync.Mutex // protects the field below
	held *place     // nil if not held
}

// hold creates a place and calls take, which must wait until that place is first in the queue. If
// hold returns an error, the name is not held.
func (h *holder) hold(ctx context.Context, op string, take func(context.Context, *place) error) (Token, error) {
	p, err := h.s.acquire(ctx, h.name, take)
	if err != nil {
		return 0, failed(op, kv.OutcomeNotDone, err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held = p
	return p.token(), nil
}

// enterAndWait is hold for a caller that enters the queue with value, and waits for its turn.
func (h *holder) enterAndWait(ctx context.Context, op string, value []byte) (Token, error) {
	return h.hold(ctx, op, func(ctx context.Context, p *place) error {
		if err := p.enter(ctx, value); err != nil {
			return err
		}
		return p.await(ctx)
	})
}

func (h *holder) current() *place {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held
}

// release gives up the place and waits until it is gone from the store, or the session ends.
func (h *holder) release(ctx context.Context, op string) error {
	h.mu.Lock()
	p := h.held
	h.held = nil
	h.mu.Unlock()
	if p == nil {
		return failed(op, kv.OutcomeNotDone, ErrNotHeld)
	}
	lost := h.s.Err()
	p.leave()
	if lost != nil {
		return failed(op, kv.OutcomeNotDone, lost)
	}
	select {
	case <-p.left:
	case <-h.s.Done():
		return failed(op, kv.OutcomeNotDone, h.s.Err())
	case <-ctx.Done():
		return failed(op, kv.OutcomeUnknown, kv.Ended(ctx))
	}
	if p.err != nil {
		return failed(op, kv.OutcomeNotDone, p.err)
	}
	return nil
}

// isOwner returns a comparison that holds at every revision at which the name is held.
func (h *holder) isOwner() kv.Compare {
	if p := h.current(); p != nil {
		return p.isOwner()
	}
	key := queueOf(h.name).key(h.s.lease)
	return kv.Compare{Range: kv.Key(key), Target: kv.TargetCreateRevision, Is: kv.Less} // less than 0, which is never true
}
