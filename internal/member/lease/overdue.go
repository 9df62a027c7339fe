package lease

import (
	"context"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file keeps calls from seeing overdue keys: those whose TTL had ended when the leader's term
// began. Each member asks each leader to tell it when those keys are gone, with a request that has
// no leases.

// Cleared returns the latest term whose overdue keys the leader is known to have deleted.
func (l *Leases) Cleared() uint64 { return l.cleared.Load() }

// MayReadOverdue reports whether the applied state may have overdue keys. A read calls it after it
// has waited for its state, because the leader may have changed meanwhile. It must get cleared
// before that wait, which then includes the deletions.
func (l *Leases) MayReadOverdue(cleared uint64) bool {
	st := l.cfg.State.State() // the table learns of a deletion before readers do
	return cleared < st.CommandTerm && (st.AnyDiskLease() || l.anyOwn())
}

// MayWriteOverdue reports whether the leader's state may have overdue keys. A member without keys with
// a TTL may have missed some since it lost its leader. But none of those can end before the shortest TTL
// has passed, so the writes of a quick failover need not wait.
func (l *Leases) MayWriteOverdue() bool {
	if term, led := l.cfg.Node.Term(); led && l.cleared.Load() >= term {
		return false
	}
	lost := l.lostLeader.Load()
	return l.anyOwn() || (lost != nil && time.Since(*lost) >= kv.MinLeaseTTL)
}

func (l *Leases) anyOwn() bool { return l.cfg.State.LeaseTable.AnyOwn() }

// AwaitOverdue waits until the leader has deleted the overdue keys, or cannot do so.
func (l *Leases) AwaitOverdue(ctx context.Context) error {
	term, _ := l.cfg.Node.Term() // the answer is from this term or a later one
	if _, err := l.Ask(ctx, false, nil); err != nil {
		return err
	}
	for known := l.cleared.Load(); known < term && !l.cleared.CompareAndSwap(known, term); {
		known = l.cleared.Load()
	}
	return nil
}

// watchOverdue asks each leader at once. Otherwise the first call of a term would have to ask, even
// a stale read after the leader has been lost.
func (l *Leases) watchOverdue() {
	for l.cfg.Ctx.Err() == nil {
		leadership := l.cfg.Node.Leadership()
		_, led := l.cfg.Node.Term()
		if !led || l.AwaitOverdue(leadership) != nil { // it tries until the leader changes
			<-leadership.Done()
			continue
		}
		l.lostLeader.Store(nil)
		<-leadership.Done()
		l.lostLeader.Store(new(time.Now()))
	}
}

// serveOverdue answers AwaitOverdue on a leader that has applied everything from earlier terms. On a
// full disk, the deletions are too slow for calls to wait.
func (l *Leases) serveOverdue(ctx context.Context, term uint64) error {
	if !l.delaysCalls() {
		return nil
	}
	if err := l.lessor.AwaitOverdue(ctx, term); err != nil {
		return err
	}
	return l.expirer.awaitOverdue(ctx, term)
}

func (l *Leases) delaysCalls() bool { return l.anyOwn() && !l.cfg.Disks.LacksDisk() }

// Clearing returns for how long AwaitOverdue has had to wait in this leader's term. It is 0 on a
// follower, and once the wait is over.
func (l *Leases) Clearing() time.Duration {
	if !l.delaysCalls() {
		return 0
	}
	return max(l.lessor.clearing(), l.expirer.clearing())
}
