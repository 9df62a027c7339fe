package kvimpl

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/kv"
)

// This file has the lines in which a member lets the Updates of remote clients wait. Separate clients
// cannot take turns by themselves, so each commit would cost a run of all of them. loser.go has the
// client's side.
//
// A turn is a revision at which to run. It is only advice, because the commit is checked like any other.
// The member recognizes the holder's transaction by a mark when it applies it, and starts
// the next turn right then. If the holder had to give its turn back, the key would be idle for
// another round trip.
//
// The Updates of one process have their own queue (place.go). There, a place lasts until its Update
// returns, which is exact, and needs no request.
//
// Some transactions never join a line: those of older clients, of members, and those that only read
// the key. A line that never paused would beat them every time. So it counts their losses, and
// then leaves a gap.

const (
	// maxWaiting limits the Updates in all lines of a member, and also the number of lines.
	maxWaiting = 4096
	// maxLineKeyBytes limits the key of a line.
	maxLineKeyBytes = 4096
	// maxRun limits the time for a run that a client can ask for, and for all runs that it loses in a turn.
	maxRun = timeout / 2
	// runsInTurn is how often an Update may run during one turn. It can lose to members, and to
	// Updates that have not joined the line yet. Going back to the end for that would starve it.
	runsInTurn = 8
	// lossesBeforeGap is how often transactions outside a line lose before it leaves a gap. It is
	// above the losses of the few Updates that are on their way into the line at any moment.
	lossesBeforeGap = 8
	// commitsInGap is how many commits end a gap. The Updates that are on their way into the line
	// often make the first ones.
	commitsInGap = 4
)

// Lines has a line for each key that Updates wait for.
type Lines struct {
	// Revision returns the revision that the member has applied. It must not block.
	Revision func() kv.Revision
	// Busy lengthens the turns. It may be nil.
	Busy *busy.Meter

	inUse atomic.Bool // whether byKey has any line; apply reads it without the lock

	mu      sync.Mutex // protects the fields below, and each line
	byKey   map[string]*line
	waiting int
}

// line exists while a turn or a gap lasts.
type line struct {
	key     string
	waiting []*waiter   // in the order of arrival
	latest  kv.Revision // after the latest transaction that has read the key; reads may not see it yet
	overdue *time.Timer // ends the turn or the gap

	holders  int           // how many Updates share the turn; 0 during a gap
	snapshot kv.Revision   // at which they run
	run      time.Duration // the longest of their runs
	lost     int           // how often they have lost during the turn
	reserved bool          // whether a holder has lost, and gets a newer snapshot as soon as it asks

	outsideLosses int
	gapCommits    int // during the latest gap
	unusedGaps    int // in a row; each doubles the losses that the next gap needs
}

type waiter struct {
	run      time.Duration
	deadline time.Time        // zero if there is none
	turn     chan kv.Revision // capacity 1
}

// Await waits for a turn, and returns the revision at which the Update should run. The member may
// still be writing that revision. Await returns 0 if ctx is done or the lines are full.
func (ls *Lines) Await(ctx context.Context, req TurnRequest) kv.Revision {
	if ctx.Err() != nil {
		return 0
	}
	w := &waiter{
		run:  min(max(req.Run, 0), maxRun),
		turn: make(chan kv.Revision, 1),
	}
	w.deadline, _ = ctx.Deadline()
	l := ls.join(req, w)
	if l == nil {
		return 0
	}
	select {
	case rev := <-w.turn:
		return rev
	case <-ctx.Done():
		ls.leave(l, w)
		return 0
	}
}

// join returns nil if there is no space for w.
func (ls *Lines) join(req TurnRequest, w *waiter) *line {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l, exists := ls.byKey[req.Key]
	if exists && l.reserved && req.Lost == l.snapshot {
		l.reserved = false
		l.holders = 1
		l.snapshot = max(l.latest, ls.Revision())
		w.turn <- l.snapshot
		ls.limitLocked(l, lastPause)
		return l
	}
	if ls.waiting >= maxWaiting || len(req.Key) > maxLineKeyBytes || !exists && len(ls.byKey) >= maxWaiting {
		return nil
	}
	if ls.byKey == nil {
		ls.byKey = map[string]*line{}
	}
	if !exists {
		l = &line{key: req.Key}
		ls.byKey[req.Key] = l
		ls.inUse.Store(true)
	}
	ls.waiting++
	l.waiting = append(l.waiting, w)
	l.outsideLosses = max(0, l.outsideLosses-lossesBeforeLine)
	if !exists {
		ls.admitLocked(l, 1)
	}
	return l
}

func (ls *Lines) leave(l *line, w *waiter) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if i := slices.Index(l.waiting, w); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		ls.waiting--
	}
}

// Applied is called for each transaction that the member applies. rev is the store's revision after
// it. If the transaction is that of a turn's holder, Applied returns the time for the holder's run.
func (ls *Lines) Applied(txn *kv.Txn, succeeded bool, rev kv.Revision) (run time.Duration) {
	if !ls.inUse.Load() {
		return 0
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	var held *line
	conditions := txn.If
	if key, snapshot, ok := markOf(txn); ok {
		conditions = conditions[:len(conditions)-1]
		if l := ls.byKey[key]; l != nil && l.holders > 0 && l.snapshot == snapshot {
			held = l
			run = l.run
			l.latest = rev
			ls.holderAppliedLocked(l, succeeded)
		}
	}
	for i := range conditions {
		from, _, _ := conditions[i].Range.Bounds()
		if l := ls.byKey[from]; l != nil && l != held {
			l.latest = rev
			ls.outsiderAppliedLocked(l, succeeded)
		}
	}
	return run
}

func (ls *Lines) holderAppliedLocked(l *line, succeeded bool) {
	switch {
	case !succeeded && l.mayRunAgain():
		l.lost++
		l.reserved = true
		ls.limitLocked(l, lastPause)
	case l.outsideLosses>>l.unusedGaps >= lossesBeforeGap:
		l.holders = 0
		l.reserved = false
		l.gapCommits = 0
		ls.limitLocked(l, courtesy)
	default:
		ls.admitLocked(l, 1)
	}
}

// mayRunAgain reports whether a holder that has just lost keeps the turn. Its lost runs may take no
// longer than those of the next Update could, so that a slow Update does not hold up fast ones.
func (l *line) mayRunAgain() bool {
	runs, limit := l.lost+1, maxRun
	if len(l.waiting) > 0 {
		limit = min(limit, runsInTurn*l.waiting[0].run+lastPause)
	}
	return runs < runsInTurn && time.Duration(runs)*l.run < limit
}

func (ls *Lines) outsiderAppliedLocked(l *line, succeeded bool) {
	if !succeeded {
		l.outsideLosses++ // join takes it back if the loser was on its way into the line
		return
	}
	if l.holders > 0 {
		return
	}
	l.unusedGaps = 0
	l.gapCommits++
	if l.gapCommits < commitsInGap {
		ls.limitLocked(l, lastPause)
		return
	}
	l.outsideLosses = 0
	ls.admitLocked(l, 1)
}

// admitLocked gives the next turn to n Updates, or removes the line if it is empty.
func (ls *Lines) admitLocked(l *line, n int) {
	if len(l.waiting) == 0 {
		ls.removeLocked(l)
		return
	}
	l.holders = 0
	l.snapshot = max(l.latest, ls.Revision())
	l.run = 0
	l.lost = 0
	l.reserved = false
	for l.holders < n && len(l.waiting) > 0 {
		w := l.waiting[0]
		l.waiting[0] = nil
		l.waiting = l.waiting[1:]
		ls.waiting--
		if len(l.waiting) > 0 && w.tooLate() { // otherwise an overloaded line would waste most turns
			continue
		}
		l.holders++
		l.run = max(l.run, w.run)
		w.turn <- l.snapshot
	}
	ls.limitLocked(l, lastPause)
}

// tooLate reports whether the Update would reach its deadline during a run.
func (w *waiter) tooLate() bool {
	return !w.deadline.IsZero() && time.Until(w.deadline) < w.run
}

func (ls *Lines) removeLocked(l *line) {
	l.overdue.Stop()
	l.overdue = nil
	delete(ls.byKey, l.key)
	ls.inUse.Store(len(ls.byKey) > 0)
}

// limitLocked ends the turn or the gap after two runs and a margin, unless a transaction ends it first.
func (ls *Lines) limitLocked(l *line, margin time.Duration) {
	if l.overdue != nil {
		l.overdue.Stop()
	}
	var timer *time.Timer
	timer = time.AfterFunc(ls.Busy.Allow(2*l.run+margin), func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		if l.overdue == timer {
			ls.overdueLocked(l)
		}
	})
	l.overdue = timer
}

// overdueLocked ends a turn or a gap that no transaction has ended. The next turn has twice as many
// holders, because the whole line may find that there is nothing left to write.
func (ls *Lines) overdueLocked(l *line) {
	if l.holders == 0 {
		l.outsideLosses = 0
	}
	if l.holders == 0 && l.gapCommits == 0 {
		l.unusedGaps++
	}
	ls.admitLocked(l, max(1, 2*l.holders))
}
