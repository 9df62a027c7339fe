package lease

import (
	"time"

	"github.com/replkv/replkv/internal/base/collection"
	"github.com/replkv/replkv/kv"
)

// queue has the timers of one kind of lease.
type queue struct {
	timers timers     // entries with a running timer
	idle   idleTimers // see memory_idle.go
	resets []*entry   // leases that were kept alive, but whose reset to the full TTL has yet to be proposed
}

func (q *queue) addReset(e *entry) { q.resets = append(q.resets, e) }

// first returns the lease whose timer fires first, and when. ok is false if no timer is running. began is the start of the term.
func (q *queue) first(began time.Time) (id kv.LeaseID, next time.Time, ok bool) {
	ok = q.idle.Len() > 0
	if ok {
		id, _ = q.idle.At(0)
		next = began.Add(q.idle.timer(0).next)
	}
	if len(q.timers) > 0 && (!ok || !next.Before(q.timers[0].next)) {
		return q.timers[0].ID, q.timers[0].next, true
	}
	return id, next, ok
}

func (l *Lessor) queueOf(own bool) *queue {
	if own {
		return &l.own
	}
	return &l.granted
}

// firstLocked returns when the first timer of any kind fires. ok is false if none is running.
func (l *Lessor) firstLocked() (next time.Time, ok bool) {
	_, next, ok = l.granted.first(l.began)
	if _, own, runs := l.own.first(l.began); runs && (!ok || own.Before(next)) {
		return own, true
	}
	return next, ok
}

// timers is a heap of leases, ordered by when their timers fire.
type timers []*entry

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].next.Before(t[j].next) }

func (t timers) Swap(i, j int) {
	t[i], t[j] = t[j], t[i]
	t[i].at, t[j].at = i, j
}

// Push implements heap.Interface.
func (t *timers) Push(x any) {
	e := x.(*entry)
	e.at = len(*t)
	*t = append(*t, e)
}

// Pop implements heap.Interface.
func (t *timers) Pop() any {
	last := len(*t) - 1
	e := (*t)[last]
	(*t)[last] = nil
	*t = collection.ShrinkSlice((*t)[:last])
	e.at = -1
	return e
}
