package lease

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/leasetable"
)

// expirer proposes the end of the leases on disk while this member leads. It serves the classes of
// the index in turn. Apply checks each deadline again, so nothing that the expirer remembers can
// end a lease early.
type expirer struct {
	disk expiring
	wake chan struct{} // receives a value when something becomes due earlier than expected; capacity 1

	mu     sync.Mutex // protects the fields below, and those of term
	term   *diskTerm  // nil while this member does not lead
	newest uint64     // the latest term passed to begin
	spared spared
}

// expiring is what an expirer needs of its member.
type expiring interface {
	// runningTime returns the running time that an entry would get, unless the term is over.
	runningTime(term uint64) (millis uint64, ok bool)
	deadlines(ctx context.Context, from leasetable.Deadline, visit func(leasetable.Listing) bool) error
	reserveExpiry(keys, keyBytes uint64) (ok, soon bool)
	paceExpiry(ctx context.Context)
	// expire commits an entry, even if due is empty. It reports whether that has ended a lease.
	expire(ctx context.Context, term uint64, due []leasetable.Deadline) (ended bool)
	anyOnDisk() bool
}

// diskTerm is what the expirer knows in one term. All its times are running times in milliseconds.
type diskTerm struct {
	number  uint64
	began   uint64
	stamped uint64        // when the latest round was proposed
	ended   chan struct{} // closed when the term ends
	overdue chan struct{} // closed once no lease is left that was due at began
	hurries bool          // overdue is open
	turn    leasetable.Class
	classes [leasetable.Classes]class
	blocks  []*expiryBlock // the oldest first
	blocked bool           // a class waits for one of the blocks
}

// begin is like Lessor.Begin.
func (x *expirer) begin(term, running uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if term <= x.newest {
		return
	}
	x.endLocked()
	x.newest = term
	x.term = &diskTerm{
		number:  term,
		began:   running,
		stamped: running,
		ended:   make(chan struct{}),
		overdue: make(chan struct{}),
		hurries: true,
	}
	x.rewindLocked()
}

// rewind makes the expirer read each class from its start. That is needed after the state has been
// replaced.
func (x *expirer) rewind() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.term != nil {
		x.rewindLocked()
	}
}

func (x *expirer) rewindLocked() {
	for c := range leasetable.Classes {
		x.term.classes[c].rewind(c)
	}
	wait.Wake(x.wake)
}

// endUnless stops the expirer unless this member still leads in its term.
func (x *expirer) endUnless(leads func(term uint64) bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.term != nil && !leads(x.term.number) {
		x.endLocked()
	}
}

func (x *expirer) endLocked() {
	if x.term != nil {
		close(x.term.ended)
		x.term = nil
	}
}

// in returns kv.ErrNoLeader unless the expirer is active in a term.
func (x *expirer) in(term uint64) (*diskTerm, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.term == nil || x.term.number != term {
		return nil, kv.ErrNoLeader
	}
	return x.term, nil
}

// awaitOverdue is like Lessor.AwaitOverdue.
func (x *expirer) awaitOverdue(ctx context.Context, term uint64) error {
	t, err := x.in(term)
	if err != nil {
		return err
	}
	return awaitInTerm(ctx, t.overdue, t.ended)
}

// clearing is like Leases.Clearing.
func (x *expirer) clearing() time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.term == nil || !x.term.hurries {
		return 0
	}
	now, _ := x.disk.runningTime(x.term.number)
	return between(x.term.began, now)
}

// mayHaveOverdue reports whether a lease may be left that was due when a term began.
func (x *expirer) mayHaveOverdue(term uint64) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	t := x.term
	return t == nil || t.number != term || slices.ContainsFunc(t.classes[leasetable.Unstarted+1:], func(c class) bool { return c.head.At <= t.began })
}

// changed notes a change to a lease on disk, which has added that much work.
func (x *expirer) changed(l leasetable.Lease, before leasetable.Listing, added uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.term == nil {
		return
	}
	deadline := l.Deadline()
	c := &x.term.classes[deadline.Class]
	if c.behind {
		c.excess += added
	}
	if deadline == before.Deadline {
		return
	}
	if l.Runs() && l.Since != c.newest {
		c.newest = l.Since
		now, _ := x.disk.runningTime(x.term.number)
		c.noteApplied(deadline.Class, uint64(l.Since), now)
	}
	if c.insert(deadline) {
		wait.Wake(x.wake)
	}
}

// delay returns how long the most overdue lease has been waiting in this term.
func (x *expirer) delay() time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.term == nil {
		return 0
	}
	now, _ := x.disk.runningTime(x.term.number)
	return between(max(x.term.firstDeadline(), x.term.began), now)
}

// firstDeadline returns a time before which no lease is known to end.
func (t *diskTerm) firstDeadline() uint64 {
	first := uint64(never)
	for c := leasetable.Unstarted + 1; c < leasetable.Classes; c++ {
		if at := t.classes[c].head.At; at > 0 { // otherwise the class has yet to be read
			first = min(first, at)
		}
	}
	return first
}

// run proposes rounds until ctx is done.
func (x *expirer) run(ctx context.Context) {
	for ctx.Err() == nil {
		x.disk.paceExpiry(ctx)
		r, idle := x.next()
		switch {
		case r == nil:
			wait.Pause(ctx, x.wake, idle)
		case r.class == nil:
			x.disk.expire(ctx, r.term.number, nil)
		default:
			x.serve(ctx, r)
		}
	}
}

// diskRound expires due leases of similar TTL (one class), in at most one raft entry.
type diskRound struct {
	term    *diskTerm
	class   *class // nil if the round only logs the running time
	from    leasetable.Deadline
	until   uint64 // the latest deadline that is due
	limit   uint64 // on work; see ceiling
	awaited bool   // calls wait for the overdue leases of the class

	head    leasetable.Deadline // the first row that was found
	due     []leasetable.Deadline
	work    uint64
	refused uint64 // leases for whose deletion the disk has no space
	soon    bool   // one of those will have space soon
	spared  bool   // a lease is due, but its keep-alive waits for space
	full    bool   // more leases are due
}

// next returns the round that is due, or how long to wait.
func (x *expirer) next() (_ *diskRound, idle time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.spared.age()
	t := x.term
	if t == nil {
		return nil, maxWait
	}
	now, ok := x.disk.runningTime(t.number)
	if !ok {
		return nil, retryPause // the term is ending
	}
	t.endOverdue()
	first := uint64(never)
	oldest := t.oldestExpiryBlock(now)
	t.blocked = false
	for range leasetable.Classes {
		t.turn = (t.turn + 1) % leasetable.Classes
		c := &t.classes[t.turn]
		at := c.dueAt(now)
		if at <= now && c.head.At > oldest.since {
			at = oldest.until
			t.blocked = true
		}
		if at <= now {
			return c.startRound(t, min(now-c.currentStall(now).length, oldest.since)), 0
		}
		first = min(first, at)
	}
	if t.firstDeadline() == never {
		t.stamped = never
		return nil, between(now, first)
	}
	t.stamped = min(t.stamped, now) // the entry of the first lease has told the time
	tick := tickAfter(between(t.began, t.stamped), between(t.stamped, first))
	if between(t.stamped, now) >= tick {
		t.stamped = now
		if x.disk.anyOnDisk() {
			return &diskRound{term: t}, 0
		}
	}
	return nil, min(between(now, first), tick-between(t.stamped, now))
}

// endOverdue ends awaitOverdue if no lease is left that was due when the term began, except in a
// class that is stuck.
func (t *diskTerm) endOverdue() {
	if !t.hurries {
		return
	}
	for c := leasetable.Unstarted + 1; c < leasetable.Classes; c++ {
		if t.classes[c].head.At <= t.began && !t.classes[c].stuck {
			return
		}
	}
	t.hurries = false
	close(t.overdue)
}

func (x *expirer) serve(ctx context.Context, r *diskRound) {
	err := x.disk.deadlines(ctx, r.from, func(l leasetable.Listing) bool { return r.take(l, x) })
	if err != nil {
		x.mu.Lock()
		r.class.noteReadError(err)
		x.mu.Unlock()
		x.postponeClass(r, spacePause)
		return
	}
	x.mu.Lock()
	r.class.noteRound(r)
	x.mu.Unlock()
	if len(r.due) == 0 {
		if r.refused > 0 || r.spared {
			x.postponeClass(r, spacePause)
		}
		return
	}
	slices.SortFunc(r.due, func(a, b leasetable.Deadline) int { return cmp.Compare(a.ID, b.ID) }) // as their rows lie
	switch ended := x.disk.expire(ctx, r.term.number, r.due); {
	case !ended:
		x.postponeClass(r, retryPause)
	case !r.full && !r.awaited:
		x.postponeClass(r, revokePause) // so that more leases share an entry
	}
}

// take adds a lease to the round if it is due, and reports whether the next one is needed.
func (r *diskRound) take(l leasetable.Listing, x *expirer) bool {
	if r.head.At == never {
		r.head = l.Deadline
	}
	switch {
	case l.At > r.until:
		return false
	case x.spares(l.ID):
		r.spared = true
		return true
	case len(r.due) > 0 && r.work+1+l.Keys > r.limit:
		r.full = true
		return false
	case l.Class != leasetable.Unstarted:
		if ok, soon := x.disk.reserveExpiry(l.Keys, l.KeyBytes); !ok {
			r.refused++
			r.soon = r.soon || soon
			return r.refused < maxWork // a smaller lease may have space
		}
	}
	r.due = append(r.due, l.Deadline)
	r.work += 1 + l.Keys
	return true
}

// postponeClass puts off the next round of a class.
func (x *expirer) postponeClass(r *diskRound, pause time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	now, _ := x.disk.runningTime(r.term.number)
	r.class.notBefore = now + uint64(pause.Milliseconds())
}

// maxWait keeps the time until a distant deadline from overflowing.
const maxWait = 365 * 24 * time.Hour

// between returns the time from one running time to a later one, or 0.
func between(from, to uint64) time.Duration {
	return time.Duration(min(to-min(from, to), uint64(maxWait.Milliseconds()))) * time.Millisecond
}
