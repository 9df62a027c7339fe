package transport

import "time"

// This file tells the followers of each commit.

// notice is the part of ahead that sends the commit index. The index travels with entries if it
// can, and otherwise in an append of its own.
//
// Invariant: while told is below commit, either late runs, or the next response sends the notice.
// So a notice may be combined with a later one, but is never lost.
type notice struct {
	commit uint64 // the leader's commit index
	told   uint64 // the highest commit index that the follower has been sent, and can use

	due  time.Time   // when to stop waiting for entries; zero unless late has been started for it
	late *time.Timer // fires at due

	committedAt time.Time // when commit last changed
	steady      bool      // whether the last entries arrived within commitDelay after a commit
}

// commitDelay is how long SendCommit waits for new entries that can carry the commit index, or for
// another commit. It does not wait if neither is likely to come.
const commitDelay = time.Millisecond

// SendCommit sends a new commit index to the followers, unless new entries will carry it soon (see
// commitDelay). raft itself would wait for its CommitTimeout, which would delay watches and reads
// on followers. SendCommit does not block. It has no effect unless this member was the leader in
// the given term.
func (t *Transport) SendCommit(index, term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.mu.peers {
		p.ahead.committed(index, term)
	}
}

// committed records a new commit index and starts the timer that sends it.
func (a *ahead) committed(index, term uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.term != term {
		return
	}
	a.commit = max(a.commit, index)
	a.committedAt = time.Now()
	if a.told >= a.commit || !a.due.IsZero() {
		return
	}
	var delay time.Duration
	if a.steady || a.index > a.commit {
		delay = commitDelay
	}
	a.due = a.committedAt.Add(delay)
	a.late.Reset(delay)
}

// owesNotice reports whether the commit index should be sent without entries.
func (a *ahead) owesNotice() bool {
	return a.told < a.commit && a.index > 0 && !time.Now().Before(a.due) && a.replicates()
}

// tell records that an append with this commit index is being sent.
func (n *notice) tell(commit uint64) {
	n.told = max(n.told, commit)
	if n.told >= n.commit && !n.due.IsZero() {
		n.due = time.Time{}
		n.late.Stop()
	}
}

// sendLate sends the commit index if no entries have carried it.
func (p *peer) sendLate() {
	if p.ahead.startNotice() {
		p.sendAhead()
	}
}

// startNotice returns true if the caller must call sendAhead.
func (a *ahead) startNotice() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.owesNotice() || a.running {
		return false
	}
	a.running = true
	return true
}
