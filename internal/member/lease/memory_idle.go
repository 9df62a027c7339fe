package lease

import (
	"container/heap"
	"time"

	"github.com/replkv/replkv/internal/base/collection"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/leasetable"
)

// This file keeps the idle leases: those that have not been kept alive in this term, and about
// which no decision is open. Most leases are idle until they expire. The lessor has only a timer
// for each, and finds the rest in the table.
//
// A new leader starts these timers in steps. Until a lease has its timer, the table and the start
// of the term tell its deadline.
//
// A timer takes about 32 bytes, and a lease in the table about 40. Neither has pointers.

// walkStep is how many leases the lessor visits while it holds the table's lock, for which apply
// may be waiting.
const walkStep = 1024

// idleTimer has the fields of the same names in entry, as the time since the term began.
type idleTimer struct{ deadline, next time.Duration }

// idleTimers is a heap, ordered by when the timers fire.
type idleTimers struct {
	collection.Table[kv.LeaseID, idleTimer]
}

func (t *idleTimers) timer(i int) idleTimer {
	_, timer := t.At(i)
	return *timer
}

func (t *idleTimers) Less(i, j int) bool { return t.timer(i).next < t.timer(j).next }

// Push implements heap.Interface. It is never called, because set adds timers without allocating.
func (t *idleTimers) Push(any) {}

// Pop implements heap.Interface.
func (t *idleTimers) Pop() any {
	t.Remove(t.Len() - 1)
	return nil
}

// set starts or changes a timer, and reports whether it is the first to fire.
func (t *idleTimers) set(id kv.LeaseID, timer idleTimer) bool {
	heap.Fix(t, t.Set(id, timer))
	first, _ := t.At(0)
	return first == id
}

// takeover describes the leases that have no timer yet.
type takeover struct {
	at       time.Time     // their times count from here
	clock    command.Clock // the running time at that moment, or an earlier one
	cursor   leasetable.Cursor
	replaced int // the table's field Replaced
}

// lock locks the table and the lessor, in the order in which apply does.
func (l *Lessor) lock() {
	l.table.Lock()
	l.mu.Lock()
	l.followTableLocked()
}

func (l *Lessor) unlock() {
	l.mu.Unlock()
	l.table.Unlock()
}

// followTableLocked starts the idle timers again if the state has been replaced, because they may
// belong to other leases with the same IDs. It deducts no running time, so that no lease ends
// early.
func (l *Lessor) followTableLocked() {
	if l.term == 0 || l.takeover.replaced == l.table.Replaced {
		return
	}
	l.takeOverLocked(time.Now(), command.Clock{})
	l.running = 0
	for _, e := range l.leases {
		if e.Runs {
			l.running++
		}
	}
}

func (l *Lessor) takeOverLocked(now time.Time, running command.Clock) {
	l.granted.idle, l.own.idle = idleTimers{}, idleTimers{}
	l.takeover = takeover{at: now, clock: running, cursor: l.table.Start(), replaced: l.table.Replaced}
	l.signal()
}

// startTimersLocked takes a step of the takeover.
func (l *Lessor) startTimersLocked() {
	for x := range l.table.Walk(&l.takeover.cursor, walkStep) {
		if l.leases[x.ID] != nil {
			continue
		}
		if _, started := l.queueOf(x.Own).idle.Find(x.ID); !started && x.Runs() {
			l.countRunningLocked(1)
		}
		l.armIdleLocked(&x, l.idleDeadlineLocked(&x))
	}
}

// deadlineLocked returns when a lease expires.
func (l *Lessor) deadlineLocked(x *leasetable.Lease) time.Time {
	if e := l.leases[x.ID]; e != nil {
		return e.deadline
	}
	return l.idleDeadlineLocked(x)
}

// idleDeadlineLocked returns when a lease without an entry expires.
func (l *Lessor) idleDeadlineLocked(x *leasetable.Lease) time.Time {
	idle := &l.queueOf(x.Own).idle
	if i, ok := idle.Find(x.ID); ok {
		return l.began.Add(idle.timer(i).deadline)
	}
	return l.takeover.at.Add(l.takeover.clock.Left(x.Remaining, x.Since))
}

func (l *Lessor) armIdleLocked(x *leasetable.Lease, deadline time.Time) {
	e := newEntry(x, deadline)
	if l.queueOf(x.Own).idle.set(x.ID, idleTimer{deadline: deadline.Sub(l.began), next: l.firesLocked(&e).Sub(l.began)}) {
		l.signal()
	}
}

// stopIdleLocked removes the timer of an idle lease, and reports whether there was one.
func (l *Lessor) stopIdleLocked(x *leasetable.Lease) bool {
	idle := &l.queueOf(x.Own).idle
	i, ok := idle.Find(x.ID)
	if ok {
		heap.Remove(idle, i)
	}
	return ok
}

// entryLocked returns the entry of a lease, or nil if there is no such lease. An idle lease gets
// one.
func (l *Lessor) entryLocked(id kv.LeaseID) *entry {
	if e := l.leases[id]; e != nil {
		return e
	}
	x, ok := l.table.Get(id)
	if !ok {
		return nil
	}
	e := new(newEntry(&x, l.idleDeadlineLocked(&x)))
	if started := l.stopIdleLocked(&x); !started && e.Runs {
		l.countRunningLocked(1)
	}
	l.leases[id] = e
	l.armLocked(e)
	return e
}

// compactLocked replaces an entry with an idle timer, if the table says all else that the entry
// does.
func (l *Lessor) compactLocked(e *entry) {
	x, ok := l.table.Get(e.ID)
	if !ok || x.Generation != e.Generation || x.Runs() != e.Runs || x.Remaining == x.TTL || !e.kept.IsZero() || e.at < 0 {
		return
	}
	l.forgetLocked(e)
	l.armIdleLocked(&x, e.deadline)
}
