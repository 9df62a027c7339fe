package workload

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/replkv/replkv"
)

// judge compares the recorded operations with what was committed. Every revision must be the result
// of one operation, must have the effects that the operation asked for, and must have been
// committed at a time when the operation could have been executed. Operations that were not
// executed must not have had any effect, and reads must have returned data that existed.
type judge struct {
	*Load
	writer map[string]*Op          // by the key and the unique value that were written; see identity
	done   map[*Op]replkv.Revision // all operations that had an effect, whatever result their clients received
	by     map[replkv.Revision]*Op
	calls  []called // ordered by the time of the call
}

// called records when a successful write was called.
type called struct {
	at    int64
	least replkv.Revision // the lowest revision among this write and all later calls
}

// checkPast compares the recorded operations with what was committed.
func (r *Load) checkPast() {
	j := &judge{Load: r, writer: map[string]*Op{}, done: map[*Op]replkv.Revision{}, by: map[replkv.Revision]*Op{}}
	for _, o := range r.hist.ops {
		j.place(o)
	}
	j.order()
	j.authors()
	for _, o := range r.hist.ops {
		rev := j.done[o]
		if rev > 0 {
			j.checkWrite(o, rev)
		}
		if (o.Known() || rev > 0) && (len(o.Read) > 0 || o.Prefix != "") {
			j.checkRead(o)
		}
		if errors.Is(o.Err, replkv.ErrConflict) {
			j.checkConflict(o)
		}
	}
	r.cfg.Count(CountRevisions, int(r.past.final-r.past.start))
	r.cfg.Count(CountUnseen, len(r.past.missing))
}

// place finds a write's revision, either from its result or from the unique values that it wrote.
func (j *judge) place(o *Op) {
	seen := replkv.Revision(0)
	for key, value := range o.Puts {
		id := identity(key, value)
		if id == "" {
			continue
		}
		j.writer[id] = o
		seen = max(seen, j.past.writes[id])
	}
	rev := seen
	switch {
	case o.Known():
		if rev = o.Revision; len(o.Puts) == 0 && o.Deleted == 0 {
			return // it had no effect
		}
	case seen > 0 && o.Outcome == replkv.OutcomeNotDone:
		j.fail("reported as not done, but is at revision %d: %v", seen, o)
	case seen > 0 && o.Outcome == replkv.OutcomeUnknown:
		j.count(CountUnknownOn)
	case seen == 0 && len(o.Puts) > 0 && o.dropped() && !o.Conditional && len(o.When) == 0 && j.past.whole():
		j.fail("reported as done, but had no effect: %v", o)
	}
	if rev == 0 {
		return
	}
	if other := j.by[rev]; other != nil {
		j.fail("two writes at one revision: %v; %v", other, o)
	}
	j.done[o], j.by[rev] = rev, o
}

// order sorts the successful writes by when they were called.
func (j *judge) order() {
	for o, rev := range j.done {
		j.calls = append(j.calls, called{o.Call, rev})
	}
	slices.SortFunc(j.calls, func(a, b called) int { return cmp.Compare(a.at, b.at) })
	for i := len(j.calls) - 2; i >= 0; i-- {
		j.calls[i].least = min(j.calls[i].least, j.calls[i+1].least)
	}
}

// before returns an exclusive upper bound on o's revision: the lowest revision among the writes
// that were called after o had returned.
func (j *judge) before(o *Op) replkv.Revision {
	i, _ := slices.BinarySearchFunc(j.calls, o.Return, func(c called, at int64) int { return cmp.Compare(c.at, at) })
	if i == len(j.calls) {
		return math.MaxInt64
	}
	return j.calls[i].least
}

// authors finds the operations behind revisions that cannot be identified by a result or a value.
// Only deletions with an unknown outcome create such revisions, and each deletion can explain at
// most one of them.
func (j *judge) authors() {
	var left []*Op
	for _, o := range j.hist.ops {
		if !o.Known() && o.Outcome != replkv.OutcomeNotDone && len(o.Puts) == 0 && o.Writes() {
			left = append(left, o)
		}
	}
	for rev := j.past.start + 1; rev <= j.past.final; rev++ {
		events := j.past.events[rev]
		if j.by[rev] != nil || !slices.ContainsFunc(events, func(e replkv.Event) bool { return !j.foreign(e, rev) }) {
			continue
		}
		i := j.author(left, events, rev)
		if i < 0 {
			j.fail("no operation explains revision %d: %v", rev, events)
			continue
		}
		j.done[left[i]], j.by[rev] = rev, left[i]
		j.count(CountUnknownOn)
		left = slices.Delete(left, i, i+1)
	}
	for _, o := range left {
		if o.dropped() && j.past.whole() {
			j.fail("reported as done, but had no effect: %v", o)
		}
	}
}

// foreign reports whether an event comes from a lock's queue or an expired lease rather than from a
// recorded operation.
func (j *judge) foreign(e replkv.Event, rev replkv.Revision) bool {
	key := e.Item.Key
	ended := e.Kind == replkv.EventDelete && (j.past.at(key, rev-1).Lease != 0 || !j.past.known(key, rev-1))
	return strings.HasPrefix(key, lockName+"/") || strings.HasPrefix(key, layersPrefix) || strings.HasPrefix(key, leasePrefix) && ended
}

// author returns the index of the deletion in left that created a revision, or -1 if there is none.
// If there are several candidates, it returns the one with the lowest upper bound on its revision.
func (j *judge) author(left []*Op, events []replkv.Event, rev replkv.Revision) int {
	best, until := -1, replkv.Revision(math.MaxInt64)
	for i, o := range left {
		last := j.before(o)
		if o.Conditional {
			last = rev // its condition only holds at this revision
		}
		if rev <= o.After || rev > last || best >= 0 && last >= until || !j.holds(o, rev-1) {
			continue
		}
		if !slices.ContainsFunc(events, func(e replkv.Event) bool { return e.Kind != replkv.EventDelete || !o.deletes(e.Item.Key) }) {
			best, until = i, last
		}
	}
	return best
}

// holds reports whether a write's conditions were met at a revision. If that is unknown, it returns
// true.
func (j *judge) holds(o *Op, rev replkv.Revision) bool {
	if o.Conditional && j.past.known(o.Key, rev) && j.past.at(o.Key, rev).ModRevision != o.If {
		return false
	}
	return !slices.ContainsFunc(o.When, func(c replkv.Compare) bool {
		key, _, _ := c.Range.Bounds()
		it := j.past.at(key, rev)
		return j.past.known(key, rev) && (!c.Holds(&it) || c.Target == replkv.TargetValue && it.ModRevision == 0)
	})
}

// checkWrite checks that a write had the requested effects, and that its revision is higher than
// any revision that a client had seen before the call.
func (j *judge) checkWrite(o *Op, rev replkv.Revision) {
	if rev <= o.After {
		j.fail("done at revision %d, although revision %d was returned before the call: %v", rev, o.After, o)
	}
	if !j.holds(o, rev-1) {
		j.fail("the condition did not hold at %d: %v", rev-1, o)
	}
	j.checkEvents(o, rev)
}

// checkEvents checks that a write's revision contains its effects and nothing else.
func (j *judge) checkEvents(o *Op, rev replkv.Revision) {
	events, seen := j.past.events[rev]
	if !seen && !j.past.whole() {
		return
	}
	want := len(o.Puts) + len(o.Dels)
	if o.Under != "" && !o.Known() {
		want = len(events) // the client does not know which keys were deleted
	}
	other := func(e replkv.Event) bool {
		value, put := o.Puts[e.Item.Key]
		if e.Kind == replkv.EventPut {
			return !put || value != string(e.Item.Value)
		}
		return !o.deletes(e.Item.Key)
	}
	if want != len(events) || slices.ContainsFunc(events, other) {
		what := "acknowledged"
		if !o.Known() {
			what = "done, although its client did not learn of it"
		}
		j.fail("%s, but revision %d has %v: %v", what, rev, events, o)
	}
	if o.Under == "" {
		return
	}
	for key := range j.past.keys {
		gone := slices.ContainsFunc(events, func(e replkv.Event) bool { return e.Item.Key == key })
		if strings.HasPrefix(key, o.Under) && !gone && j.past.known(key, rev-1) && j.past.at(key, rev-1).ModRevision != 0 {
			j.fail("revision %d did not delete %s: %v", rev, key, o)
		}
	}
}

// checkConflict checks that the condition of a refused write was indeed not met.
func (j *judge) checkConflict(o *Op) {
	if len(o.When) > 0 {
		known := !slices.ContainsFunc(o.When, func(c replkv.Compare) bool {
			key, _, _ := c.Range.Bounds()
			return !j.past.known(key, o.Revision)
		})
		if o.Revision > 0 && known && j.holds(o, o.Revision) {
			j.fail("the condition held at %d: %v", o.Revision, o)
		}
		return
	}
	high := min(j.before(o)-1, j.past.final)
	if o.Conditional && j.past.at(o.Key, o.After).ModRevision == o.If && j.past.known(o.Key, o.After) &&
		j.past.until(o.Key, o.After) > high && j.past.gap(o.After) > high {
		j.fail("the condition held from %d to %d: %v", o.After, high, o)
	}
}

// checkRead checks that a read's result was correct at some revision, and that the read was allowed
// to use that revision.
func (j *judge) checkRead(o *Op) {
	low, high := o.Least, min(j.past.final, j.before(o)-1)
	if o.Most > 0 {
		high = o.Most
	}
	if at := o.Revision; at > 0 || j.done[o] > 0 { // the read reported its revision
		if rev := j.done[o]; rev > 0 {
			at = rev - 1
		}
		if at < low {
			j.fail("read at revision %d, although revision %d was returned before the call: %v", at, low, o)
		}
		low, high = at, at
	}
	if o.Prefix != "" {
		for key := range j.past.keys {
			if _, found := o.Read[key]; !found && strings.HasPrefix(key, o.Prefix) {
				o.Read[key] = replkv.Item{}
			}
		}
	}
	for key, it := range o.Read {
		if it.ModRevision == 0 {
			continue
		}
		if events, seen := j.past.events[it.ModRevision]; !seen && !j.past.whole() {
			return // compacted before any watch received it
		} else if !slices.ContainsFunc(events, func(e replkv.Event) bool { return e.Kind == replkv.EventPut && same(e.Item, it) }) {
			j.fail("what %s held was never written: revision %d has %v: %v", key, it.ModRevision, events, o)
			return
		}
		if w := j.writer[identity(key, string(it.Value))]; w != nil && w.Call > o.Return {
			j.fail("read a value whose write had not begun, %v: %v", w, o)
		}
		low, high = max(low, it.ModRevision), min(high, j.past.until(key, it.ModRevision)-1)
	}
	if low > high {
		j.fail("no revision matches this read: it is at most %d and at least %d: %v", high, low, o)
		return
	}
	if !j.absentAt(o, low, high) {
		j.fail("did not find keys that existed from revision %d to %d: %v", low, high, o)
	}
}

// absentAt reports whether all keys that a read did not find may have been absent at the same
// revision.
func (j *judge) absentAt(o *Op, low, high replkv.Revision) bool {
	for rev := low; rev <= high; {
		next, all := j.past.gap(rev), true
		for key, it := range o.Read {
			if it.ModRevision != 0 {
				continue
			}
			if j.past.at(key, rev).ModRevision != 0 && j.past.known(key, rev) {
				all = false
			}
			next = min(next, j.past.until(key, rev))
		}
		if all {
			return true
		}
		rev = next
	}
	return false
}
