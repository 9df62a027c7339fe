package concurrency

import (
	"context"
	"iter"

	"github.com/replkv/replkv/kv"
)

// Election elects a leader from among the sessions that campaign under its name. Sessions become
// leader in the order in which they started to campaign. A leader has a value, such as its address.
// An election provides the same guarantees as a lock; see the package documentation.
type Election struct{ h holder }

// NewElection returns the election with the given name, which must not be empty. To find out who
// the leader is, use Leader or Observe, which do not need a session.
func NewElection(s *Session, name string) *Election { return &Election{holder{s: s, name: name}} }

// Campaign waits until the session is the leader, with the given value, and returns its fencing
// token. Errors and retries are the same as for Mutex.Lock. Campaign returns ErrHeld if the session
// is already the leader; use Proclaim to change the value. It returns ErrTooLarge if the value is
// too large.
func (e *Election) Campaign(ctx context.Context, value []byte) (Token, error) {
	return e.h.enterAndWait(ctx, "Campaign", value)
}

// Proclaim changes the leader's value. It returns ErrNotHeld if the session is not the leader, and
// ErrSessionEnded if the session has ended. It is safe to retry: an attempt whose outcome is
// unknown never overwrites a later one that succeeded.
func (e *Election) Proclaim(ctx context.Context, value []byte) error {
	p := e.h.current()
	if p == nil {
		return failed("Proclaim", kv.OutcomeNotDone, ErrNotHeld)
	}
	ctx, cancel := e.h.s.within(ctx)
	defer cancel()
	if err := p.propose(ctx, value); err != nil {
		return failed("Proclaim", kv.OutcomeOf(err), e.h.s.reason(ctx, err))
	}
	return nil
}

// Resign gives up leadership. The next session becomes leader as soon as this session's key is
// deleted. Errors and retries are the same as for Mutex.Unlock.
func (e *Election) Resign(ctx context.Context) error { return e.h.release(ctx, "Resign") }

// IsOwner returns a comparison that holds while the session is the leader. See Mutex.IsOwner.
func (e *Election) IsOwner() kv.Compare { return e.h.isOwner() }

// Done returns a channel that is closed when leadership may have been lost. It is the same as
// Session.Done.
func (e *Election) Done() <-chan struct{} { return e.h.s.Done() }

// Leader calls the function Leader for this election.
func (e *Election) Leader(ctx context.Context) (kv.Item, error) {
	return Leader(ctx, e.h.s.store, e.h.name)
}

// Observe calls the function Observe for this election. It still works after the session has ended.
func (e *Election) Observe(ctx context.Context) iter.Seq2[kv.Item, error] {
	return Observe(ctx, e.h.s.store, e.h.name)
}

// Leader returns the current leader of an election as an item, which holds the leader's value, its
// session's lease in Lease, and its token in CreateRevision. It returns ErrNotFound if there is no
// leader. The read is linearizable, unless a wrapper of the store adds Local or MaxStaleness.
func Leader(ctx context.Context, store kv.KV, name string) (kv.Item, error) {
	err := checkName(name)
	if err == nil {
		var it kv.Item
		if it, err = queueOf(name).leader(ctx, store); err == nil {
			return it, nil
		}
	}
	return kv.Item{}, failed("Leader", kv.OutcomeNotDone, err)
}
