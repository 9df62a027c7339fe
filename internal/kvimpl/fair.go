package kvimpl

import (
	"context"
	"slices"
	"time"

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
	// courtesy limits how long a member waits for the next of the others to commit, in an idle local network.
	courtesy = 50 * time.Millisecond
	// maxCourtesies limits for how long it goes on waiting while they compete with each other.
	maxCourtesies = 8
	// leaderStreak is how often the leader commits before it waits for the others, if more of its callers
	// are waiting. Its next commit takes one round trip, but that of another member takes two or three,
	// during which the key is idle.
	leaderStreak = 8
	// maxStreak ends it sooner if commits are slow, because the callers on the others have deadlines.
	maxStreak = 200 * time.Millisecond
)

// These stand for remote clients, in place of a member's ID.
const (
	anyClient = ""
	// turnHolder is the client that has a turn in a line. A commit of another client does not make up
	// for its loss, because the whole line waits for it.
	turnHolder = "\x00"
)

// Applied is called for each transaction that this member applies. member is the ID of the member
// that the transaction came from, and own is true if that is this member. run is the result of
// Lines.Applied.
func (t *Turns) Applied(txn *kv.Txn, succeeded bool, member string, own bool, run time.Duration) {
	if _, _, marked := markOf(txn); marked && member == anyClient {
		member = turnHolder
	}
	courtesy := func(member string) time.Duration { return t.courtesy(member) + run }
	for i := range txn.If {
		if c := &txn.If[i]; c.Target == kv.TargetUnchanged {
			from, _, _ := c.Range.Bounds()
			t.at(from).applied(succeeded, member, own, courtesy)
		}
	}
}

// courtesy returns how long to wait for a member that has lost, until its next transaction has been committed.
func (t *Turns) courtesy(member string) time.Duration {
	return courtesy + 2*t.Busy.Allowance() + t.writeTime(member)
}

func (t *Turns) writeTime(member string) time.Duration {
	if t.WriteTime == nil {
		return 0
	}
	return t.WriteTime(member)
}

func (t *turn) applied(succeeded bool, member string, own bool, courtesy func(member string) time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	switch {
	case succeeded:
		t.committed(member, own, now)
	case own, slices.Contains(t.lost, member): // waiting does not help a member that keeps losing to a Set
	case t.won:
		if t.owed == nil || !now.Before(t.until) { // forgets members that did not try again in time
			t.owed, t.beaten = make(chan struct{}), map[string]bool{}
		}
		if t.streak == 0 {
			t.streakEnds = now.Add(maxStreak)
		}
		t.beaten[member] = true
		t.waitFor(member, now.Add(courtesy(member)))
	case t.beaten[member] && now.Before(t.until) && !t.clientWon: // it has lost to a third member, which waits for it too
		if wait := courtesy(member); now.Sub(t.ownWon) < maxCourtesies*wait {
			t.waitFor(member, now.Add(wait))
		}
	}
}

func (t *turn) waitFor(member string, until time.Time) {
	t.lost = append(t.lost, member)
	if until.After(t.until) {
		t.until = until
	}
}

// committed notes a commit.
func (t *turn) committed(member string, own bool, now time.Time) {
	t.won = own
	t.lost = t.lost[:0]
	t.clientWon = member == anyClient || member == turnHolder
	if t.clientWon {
		delete(t.beaten, anyClient)
	} else {
		t.memberWon = now
	}
	if own {
		t.ownWon = now
	}
	delete(t.beaten, member)
	if len(t.beaten) == 0 && t.owed != nil {
		close(t.owed)
		t.owed, t.streak = nil, 0
	}
	if own && t.owed != nil {
		t.streak++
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
	goesOn := leads && len(t.queue) > 0 && t.streak < leaderStreak && time.Now().Before(t.streakEnds) && !t.beaten[turnHolder]
	t.mu.Unlock()
	if owed == nil || d <= 0 || goesOn {
		return false
	}
	wait.Pause(ctx, owed, d)
	return true
}
