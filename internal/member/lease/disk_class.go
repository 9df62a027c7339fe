package lease

import (
	"errors"
	"slices"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/leasetable"
)

// never is above every deadline.
const never = 1 << 62

// class is what the expirer knows of one TTL bucket in the index of deadlines: the leases whose TTLs
// have the same number of bits. Its times are running times in milliseconds. A round is what the
// leader proposes in one entry, and its work is the number of its leases plus their keys.
type class struct {
	// head is a position before which the class has no row. Reads begin there, so that they do
	// not pass the same deleted rows again.
	head leasetable.Deadline
	// inserted is the first position that apply has written since the latest round began. That
	// round may not have seen it.
	inserted leasetable.Deadline

	notBefore uint64 // no round begins before then
	refusals  int    // rounds in a row that have had no space for any lease, or could not read
	stuck     bool   // the latest round could delete nothing, because the disk is full or the class is unreadable
	behind    bool   // the latest round reached its limit of work, with leases still due
	excess    uint64 // by how much work the writers have outrun the rounds since the class fell behind

	newest command.Since // of the latest lease that was passed to noteApplied
	stalls []stall       // the longest first
}

// stall is the time that an entry took from its proposal until it was applied. A deadline counts
// from the proposal, so a slow disk could use up a TTL before its caller has an answer. The class
// therefore ends its leases that much later for a while.
type stall struct{ length, until uint64 }

// stallDivisor divides a TTL into the part that a stall may use up unnoticed. Otherwise one stall
// would delay leases of a month for a month.
const stallDivisor = 100

// maxStall limits the length of a stall. It delays the whole class, and a delay of a minute
// degrades the verdict.
const maxStall = 30_000

// These constants size the rounds of a class that is behind; see limit.
const (
	backlogWork   = maxWork * 3 / 2 // above ceiling, because that is how a Pacer recognizes such a round
	longWork      = 8 * maxWork     // takes about 0.2 s of CPU time
	excessDivisor = 2               // a round takes on the excess divided by this
)

// minTTL returns the lowest TTL of a class, in milliseconds.
func minTTL(c leasetable.Class) uint64 { return uint64(1) << c / 2 }

func endOf(c leasetable.Class) leasetable.Deadline { return leasetable.Deadline{Class: c, At: never} }

func (c *class) rewind(number leasetable.Class) {
	c.head = leasetable.Deadline{Class: number}
	c.inserted = c.head
}

// insert notes a new row, and reports whether it now has the earliest deadline.
func (c *class) insert(d leasetable.Deadline) bool {
	if d.Before(c.inserted) {
		c.inserted = d
	}
	first := d.Before(c.head)
	if first {
		c.head = d
	}
	return first
}

// noteApplied notes that leases whose time runs from since were applied at now.
func (c *class) noteApplied(number leasetable.Class, since, now uint64) {
	if now <= since+minTTL(number)/stallDivisor {
		return
	}
	latest := stall{length: min(now-since+1, maxStall), until: now + 2*minTTL(number)}
	c.stalls = slices.DeleteFunc(c.stalls, func(s stall) bool { return s.length <= latest.length })
	c.stalls = append(c.stalls, latest)
}

// currentStall returns the stall that applies at present, or a zero one.
func (c *class) currentStall(now uint64) stall {
	for len(c.stalls) > 0 && c.stalls[0].until <= now {
		c.stalls = c.stalls[1:]
	}
	if len(c.stalls) == 0 {
		return stall{}
	}
	return c.stalls[0]
}

// dueAt returns when the class may need a round.
func (c *class) dueAt(now uint64) uint64 {
	s := c.currentStall(now)
	return max(c.notBefore, c.head.At, min(c.head.At+s.length, s.until))
}

// limit returns how much work the next round may have. All calls wait for a round, so it stays
// small, and the Pacer slows the writers. But that fails if calls arrive independently of each
// other. The excess then passes what a Pacer allows, and the rounds grow with it.
//
// Rounds beyond longWork slow every writer, because apply runs one entry at a time. They come only
// once the delay exceeds a TTL. Until then, the backlog has only keys from before the class fell
// behind.
func (c *class) limit(delay uint64) uint64 {
	if !c.behind {
		return maxWork
	}
	var allowed, ceiling uint64 = maxDebt, longWork
	if delay > minTTL(c.head.Class) {
		allowed = 0
		ceiling = command.LimitRangeKeys
	}
	c.excess = min(c.excess, allowed+excessDivisor*(ceiling-backlogWork)) // so that rounds shrink soon after the writers slow down
	return backlogWork + (c.excess-min(c.excess, allowed))/excessDivisor
}

// startRound begins a round for the leases that are due by until.
func (c *class) startRound(t *diskTerm, until uint64) *diskRound {
	delay := until - min(until, max(c.head.At, t.began))
	r := &diskRound{term: t, class: c, from: c.head, until: until, limit: c.limit(delay), head: endOf(c.head.Class)}
	r.awaited = t.hurries && c.head.At <= t.began
	c.inserted = r.head
	return r
}

// noteRound notes what a round has found. The head stays at its first lease until the next round finds
// that gone, so no result of apply, and no lost entry, can make the expirer skip a lease.
func (c *class) noteRound(r *diskRound) {
	c.head = r.head
	c.insert(c.inserted)
	c.behind = r.full
	c.excess -= min(c.excess, r.work*2/3) // more than a Pacer lets the writers add, and less than the round removes
	if !c.behind {
		c.excess = 0
	}
	if len(r.due) == 0 && r.refused > 0 {
		c.refusals++
	} else {
		c.refusals = 0
	}
	c.stuck = c.refusals > maxRefusals || (c.refusals > 0 && !r.soon)
}

// noteReadError notes a round that could not read the class. Any error except corruption may be
// temporary.
func (c *class) noteReadError(err error) {
	c.refusals++
	c.stuck = c.refusals > maxRefusals || errors.Is(err, kv.ErrCorrupt)
}

// maxRefusals is how many rounds in a row may wait for space that is to come soon. Callers'
// deletions could overtake them for ever.
const maxRefusals = 3
