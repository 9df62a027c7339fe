package verbs

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// Without the code in this file, callers on the leader would beat all others, because they see each
// change first and can commit without a round trip. With one caller per member and a single key, we
// measured 2,000 commits on the leader, but only 10 on a follower. Therefore, if a member's commit
// causes transactions of other members to fail, that member pauses its own commits until each of
// them has committed. Members cannot wait for each other in a circle, because a member only waits
// for those whose latest commit is older than its own.
//
// It is not enough to wait for just one of the other members, because the nearer follower would then starve the other.

const (
	// courtesy limits how long a member waits for other members to commit.
	courtesy = 50 * time.Millisecond
	// leaderStreak is how often the leader commits before it waits for the others, if more of its callers
	// are waiting. Its next commit takes one round trip, but that of another member takes two or three,
	// during which the key is idle.
	leaderStreak = 8
)

// Applied is called for each transaction that this member applies. member is the ID of the member
// that the transaction came from, and own is true if that is this member.
func (t *Turns) Applied(txn *kv.Txn, succeeded bool, member string, own bool) {
	for i := range txn.If {
		if c := &txn.If[i]; c.Target == kv.TargetUnchanged {
			from, _, _ := c.Range.Bounds()
			t.at(from).applied(succeeded, member, own, t.Busy)
		}
	}
}

func (t *turn) applied(succeeded bool, member string, own bool, meter *busy.Meter) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case succeeded:
		t.won = own
		if member != "" {
			t.memberWon = time.Now()
		}
		delete(t.beaten, member)
		if len(t.beaten) == 0 && t.owed != nil {
			close(t.owed)
			t.owed, t.streak = nil, 0
		}
		if own && t.owed != nil {
			t.streak++
		}
	case t.won && !own:
		now := time.Now()
		if t.owed == nil || !now.Before(t.until) { // forgets members that did not try again in time
			t.owed, t.beaten = make(chan struct{}), map[string]bool{}
		}
		t.beaten[member], t.until = true, now.Add(courtesy+2*meter.Allowance()) // for the result, and for the next commit
	}
}

// yield waits if another member should commit first. It returns true if it had to wait.
func (t *Turns) yield(ctx context.Context, txn *kv.Txn) (waited bool) {
	leads := t.Leads != nil && t.Leads()
	for i := range txn.If {
		from, _, _ := txn.If[i].Range.Bounds()
		waited = t.at(from).yield(ctx, leads) || waited
	}
	return waited
}

// amongMembers reports whether a member has just committed. If that has caused a conflict, a pause would
// only leave the key idle: a member has one Update at a time that runs again, and waits for the losers.
func (t *turn) amongMembers() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.memberWon) < courtesy
}

func (t *turn) yield(ctx context.Context, leads bool) (waited bool) {
	t.mu.Lock()
	owed, d := t.owed, time.Until(t.until)
	goesOn := leads && len(t.queue) > 0 && t.streak < leaderStreak
	t.mu.Unlock()
	if owed == nil || d <= 0 || goesOn {
		return false
	}
	wait.Pause(ctx, owed, d)
	return true
}
