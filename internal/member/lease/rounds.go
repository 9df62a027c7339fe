package lease

import (
	"container/heap"
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// round is a group of decisions that are proposed together. Rounds are proposed one at a time, so
// that decisions reach the log in the order they were made.
type round struct {
	term    uint64
	entries []*entry
	ds      []Decision
	work    uint64
	revokes bool
	due     bool       // it is proposed even without decisions, for its running time
	ends    *recording // is complete after this round
}

func (r *round) empty() bool { return len(r.ds) == 0 && !r.due }

func (r *round) add(e *entry, d Decision, work uint64) {
	d.ID, d.Generation = e.ID, e.Generation
	r.entries, r.ds = append(r.entries, e), append(r.ds, d)
	r.work += work
}

func (r *round) fits(work uint64) bool { return len(r.ds) == 0 || r.work+work <= maxWork }

// Run proposes decisions until ctx is done.
func (l *Lessor) Run(ctx context.Context) {
	for ctx.Err() == nil {
		r, idle := l.next(time.Now())
		if r.empty() && idle < 0 {
			select {
			case <-l.wake:
			case <-ctx.Done():
			}
			continue
		}
		if r.empty() {
			if idle > 0 { // in a busy process, even the shortest pause takes long
				wait.Pause(ctx, l.wake, idle)
			}
			continue
		}
		done, err := l.log(ctx, r.term, r.ds)
		if l.settle(r, done, err) {
			wait.Pause(ctx, nil, retryPause)
		}
	}
}

// next returns the decisions that are due. If there are none, idle is how long to wait, or negative
// if no timer is running.
func (l *Lessor) next(now time.Time) (r round, idle time.Duration) {
	l.lock()
	defer l.unlock()
	l.startTimersLocked()
	r.term, r.due = l.term, l.failed
	l.takeResetsLocked(&r)
	l.takeRecordingLocked(&r, now)
	l.endOverdueLocked()
	idle = l.takeTimersLocked(&r, now)
	if l.running > 0 {
		until := l.tickLocked().Sub(now)
		if r.due = r.due || until <= 0; idle < 0 || until < idle {
			idle = until
		}
	}
	if !l.takeover.cursor.Done() || l.recording != nil {
		idle = 0
	}
	if !r.empty() {
		l.stamped = now
	}
	return r, idle
}

// endOverdueLocked ends AwaitOverdue if no timer is left that was due when the term began. Later ones do not count, because
// in a busy store, one is always due. No round may be open.
func (l *Lessor) endOverdueLocked() {
	if l.overdue == nil || l.term == 0 || !l.takeover.cursor.Done() {
		return
	}
	if _, next, ok := l.firstLocked(); !ok || next.After(l.takeover.at) {
		close(l.overdue)
		l.overdue = nil
	}
}

// endedInDowntimeLocked reports whether WallClockTTL has ended a lease before this term. It only awaits its deletion.
func (l *Lessor) endedInDowntimeLocked(id kv.LeaseID) bool {
	if !l.hurries {
		return false
	}
	x, ok := l.table.Get(id)
	if !ok || !x.Own {
		return false
	}
	if e := l.leases[id]; e != nil {
		return !e.deadline.After(l.began)
	}
	return !l.idleDeadlineLocked(&x).After(l.began)
}

func (l *Lessor) takeTimersLocked(r *round, now time.Time) (idle time.Duration) {
	for postponed := 0; ; {
		id, next, ok := l.firstLocked()
		if !ok {
			return -1
		}
		if next.After(now) {
			return next.Sub(now)
		}
		e := l.entryLocked(id)
		if e.next.After(now) { // the log has got a running time since the idle timer was set
			continue
		}
		expired := !e.deadline.After(now)
		if expired && now.Before(l.calm) && l.overdue == nil {
			return l.calm.Sub(now)
		}
		if expired {
			if !r.fits(1 + e.Keys) {
				return 0
			}
			if l.postponeLocked(e, now) {
				if postponed++; postponed == walkStep {
					return 0
				}
				continue
			}
			e.revoking, r.revokes = true, true
			l.stopLocked(e)
			r.add(e, Decision{Revoke: true}, 1+e.Keys)
			continue
		}
		if !r.fits(1) {
			return 0
		}
		l.recordLocked(r, e, now)
	}
}

// postponeLocked puts off the expiry of a key with a TTL if the disk has no room for its deletion, and reports whether it has. A
// lease from Grant never waits, because it may hold a lock.
func (l *Lessor) postponeLocked(e *entry, now time.Time) bool {
	x, _ := l.table.Get(e.ID)
	if !x.Own || e.revoking || l.hasRoom == nil || l.hasRoom(x.Keys, x.KeyBytes) {
		return false
	}
	e.next = now.Add(roomPause + time.Duration(l.table.Len())*roomPausePerLease)
	if e.kept.IsZero() { // there may be very many
		l.forgetLocked(e)
		l.idle.set(e.ID, idleTimer{deadline: e.deadline.Sub(l.began), next: e.next.Sub(l.began)})
	} else {
		heap.Fix(&l.timers, e.at)
	}
	return true
}

// These set the time until the next attempt. The second one keeps the attempts from taking more than a little of a processor.
const roomPause, roomPausePerLease = time.Second, 50 * time.Microsecond

func (l *Lessor) takeResetsLocked(r *round) {
	for len(l.resets) > 0 && r.fits(1) {
		e := l.resets[0]
		l.resets = l.resets[1:]
		// The lease may have ended since the keep-alive, or there may be a new one with the same ID.
		if l.leases[e.ID] == e && !e.revoking {
			r.add(e, Decision{Remaining: e.TTL}, 1)
		} else {
			e.reset = false // the lease is being revoked or has ended, so it does not need a timer
		}
	}
}

// settle processes the result of a round. again is true if it must be repeated, or some of its decisions.
func (l *Lessor) settle(r round, done []bool, err error) (again bool) {
	l.lock()
	defer l.unlock()
	if l.term != r.term {
		return false
	}
	if l.recording != nil && (err != nil || r.ends == l.recording) {
		l.recordedLocked()
	}
	l.failed, again = err != nil, err != nil
	if r.revokes {
		l.calm = time.Now().Add(revokePause)
	}
	for i, e := range r.entries {
		if l.leases[e.ID] != e {
			continue // the lease was revoked
		}
		if err == nil && i < len(done) && done[i] {
			l.doneLocked(e, r.ds[i])
			continue
		}
		again = true
		l.redoLocked(e, r.ds[i])
	}
	return again
}

func (l *Lessor) doneLocked(e *entry, d Decision) {
	switch {
	case d.Revoke: // cannot happen, because the lease would have been removed
		e.revoking = false
		l.armLocked(e)
	case e.reset && d.Remaining == e.TTL:
		e.reset, e.logged = false, e.TTL
		l.armLocked(e)
	default:
		l.compactLocked(e)
	}
	e.answer()
}

// redoLocked reschedules a decision that was not applied or whose outcome is unknown. If the
// outcome of a revoke is unknown, the lease remains unusable, because the revoke may be in the log.
func (l *Lessor) redoLocked(e *entry, d Decision) {
	switch {
	case d.Revoke:
		if l.overdue == nil { // otherwise, it must stay among the leases for which calls wait
			e.deadline = time.Now()
		}
		l.armLocked(e)
	case e.reset && d.Remaining == e.TTL:
		l.resets = append(l.resets, e)
	}
}
