package optimistic

import (
	"context"
	"time"

	"github.com/replkv/replkv/kv"
)

// Without the code in this file, callers on the leader would beat all others, because they see each
// change first and can commit without a round trip. With one caller per member and a single key, we
// measured 2,000 commits on the leader, but only 10 on a follower. Therefore, if a member's commit
// causes transactions of other members to fail, that member pauses its own commits until each of
// them has committed. Members cannot wait for each other in a circle, because a member only waits
// for those whose latest commit is older than its own.

// courtesy limits how long a member waits for other members to commit.
const courtesy = 50 * time.Millisecond

// Applied is called for each transaction that this member applies. member is the ID of the member
// that the transaction came from, and own is true if that is this member.
func (t *Turns) Applied(txn *kv.Txn, succeeded bool, member string, own bool) {
	for i := range txn.If {
		if c := &txn.If[i]; c.Target == kv.TargetUnchanged {
			from, _, _ := c.Range.Bounds()
			t.at(from).applied(succeeded, member, own)
		}
	}
}

func (t *turn) applied(succeeded bool, member string, own bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case succeeded:
		t.won = own
		delete(t.beaten, member)
		if len(t.beaten) == 0 && t.owed != nil {
			close(t.owed)
			t.owed = nil
		}
	case t.won && !own:
		now := time.Now()
		if t.owed == nil || !now.Before(t.until) { // forgets members that did not try again in time
			t.owed, t.beaten = make(chan struct{}), map[string]bool{}
		}
		t.beaten[member], t.until = true, now.Add(courtesy)
	}
}

// yield waits if another member should commit first. It returns true if it had to wait.
func (t *Turns) yield(ctx context.Context, txn *kv.Txn) (waited bool) {
	for i := range txn.If {
		from, _, _ := txn.If[i].Range.Bounds()
		waited = t.at(from).yield(ctx) || waited
	}
	return waited
}

func (t *turn) yield(ctx context.Context) (waited bool) {
	t.mu.Lock()
	owed, d := t.owed, time.Until(t.until)
	t.mu.Unlock()
	if owed == nil || d <= 0 {
		return false
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-owed:
	case <-timer.C:
	case <-ctx.Done():
	}
	return true
}
