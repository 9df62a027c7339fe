//go:build full

package upgrade

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// longTTL is the only TTL of testdata/app that outlasts the test.
const longTTL = time.Hour

// ack is a line of a journal of testdata/app: a call that has succeeded, or has failed with an
// unexpected error. A renewal has the revision of its session. A lock has its token, and the time
// in which it was held.
type ack struct {
	Run, Kind, Key, Value, Error string
	Revision                     kv.Revision
	TTL                          time.Duration
	Began, Ended                 time.Time
}

func (a ack) isWrite() bool { return a.Kind != "lock" && a.Kind != "renewal" }

// event is a change of a key. It happened before it was seen, so a late watch cannot make an expiry
// look early.
type event struct {
	kv.Event
	revision kv.Revision
	seen     time.Time
}

// contents has the items of a store by their keys.
type contents map[string]kv.Item

// ledger has what a cluster has told its callers, and all changes of its keys.
type ledger struct {
	acks   []ack
	events []event
}

type version struct {
	key      string
	revision kv.Revision
}

// ttlSetBy returns the write that gave an item its TTL.
func ttlSetBy(item kv.Item) version {
	if strings.HasPrefix(item.Key, "rate/") {
		return version{item.Key, item.CreateRevision}
	}
	return version{item.Key, item.ModRevision}
}

// promises returns the call from which the TTL of each write counts.
func (l ledger) promises() map[version]ack {
	latest := map[version]ack{}
	for _, a := range l.acks {
		if v := (version{a.Key, a.Revision}); a.Began.After(latest[v].Began) {
			latest[v] = a
		}
	}
	return latest
}

func (c contents) apply(e event) {
	if e.Kind == kv.EventPut {
		c[e.Item.Key] = e.Item
	} else {
		delete(c, e.Item.Key)
	}
}

func (l ledger) at(rev kv.Revision) contents {
	c := contents{}
	for _, e := range l.events {
		if e.revision <= rev {
			c.apply(e)
		}
	}
	return c
}

// checkWrites fails if an acknowledged write is not among the changes.
func (l ledger) checkWrites() error {
	puts := map[version]string{}
	for _, e := range l.events {
		if e.Kind == kv.EventPut {
			puts[version{e.Item.Key, e.revision}] = string(e.Item.Value)
		}
	}
	for _, a := range l.acks {
		if !a.isWrite() {
			continue
		}
		v := version{a.Key, a.Revision}
		if puts[v] != a.Value {
			return fmt.Errorf("a write is lost: %+v", a)
		}
		delete(puts, v) // it explains only one call
	}
	return nil
}

// checkContents fails unless got is the result of the changes up to rev.
func (l ledger) checkContents(got contents, rev kv.Revision) error {
	want := l.at(rev)
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(want)), maps.Keys(got)) {
		g, w := got[key], want[key]
		if len(g.Value)+len(w.Value) == 0 {
			g.Value = w.Value // nil and empty are the same value
		}
		if !reflect.DeepEqual(g, w) {
			return fmt.Errorf("%q differs at revision %d: got %+v, want %+v", key, rev, g, w)
		}
	}
	return nil
}

// checkEnds fails if a key was deleted within its TTL, or without having one. The program itself
// deletes none of its keys.
func (l ledger) checkEnds() error {
	promises := l.promises()
	c := contents{}
	for _, e := range l.events {
		a, promised := promises[ttlSetBy(c[e.Item.Key])]
		if lived := e.seen.Sub(a.Began); promised && e.Kind == kv.EventDelete && (a.TTL == 0 || lived < a.TTL) {
			return fmt.Errorf("a key has ended early, after %v and at revision %d: %+v", lived, e.revision, a)
		}
		c.apply(e)
	}
	return nil
}

// checkSurvivors fails if a key or a lease is left that has a short TTL, or if another key has the
// wrong lease or has lost time. The leases must have been listed before now.
func (l ledger) checkSurvivors(c contents, leases []kv.LeaseInfo, now time.Time) error {
	byID := map[kv.LeaseID]kv.LeaseInfo{}
	for _, lease := range leases {
		if lease.TTL != longTTL {
			return fmt.Errorf("a lease stays: %+v", lease)
		}
		byID[lease.ID] = lease
	}
	promises := l.promises()
	for _, item := range c {
		lease := byID[item.Lease]
		a, promised := promises[ttlSetBy(item)]
		switch {
		case lease.ID != item.Lease:
			return fmt.Errorf("a key stays after its lease: %+v", item)
		case promised && lease.TTL != a.TTL:
			return fmt.Errorf("a key stays with a TTL of %v: %+v", lease.TTL, a)
		case promised && lease.Remaining < a.TTL-now.Sub(a.Began):
			return fmt.Errorf("a key has only %v left: %+v", lease.Remaining, a)
		}
	}
	return nil
}

// checkLock fails if two holders overlap, or if the tokens do not rise.
func (l ledger) checkLock() error {
	holds := slices.DeleteFunc(slices.Clone(l.acks), func(a ack) bool { return a.Kind != "lock" })
	slices.SortFunc(holds, func(a, b ack) int { return a.Began.Compare(b.Began) })
	var last ack
	for _, a := range holds {
		if a.Began.Before(last.Ended) {
			return fmt.Errorf("the lock has two holders: %+v and %+v", last, a)
		}
		if a.Revision <= last.Revision {
			return fmt.Errorf("the token does not rise from %+v to %+v", last, a)
		}
		last = a
	}
	return nil
}

// checkJobs fails unless the job of each order has taken effect exactly once.
func (c contents) checkJobs() error {
	for key := range c {
		id, isOrder := strings.CutPrefix(key, "orders/")
		if times := string(c["shipped/"+id].Value); isOrder && times != "1" {
			return fmt.Errorf("order %s was shipped %q times", id, times)
		}
	}
	return nil
}

// expiredAcross counts, by prefix, the keys that got their TTL up to one revision, and were deleted
// after another.
func (l ledger) expiredAcross(written, alive kv.Revision) map[string]int {
	counts := map[string]int{}
	c := contents{}
	for _, e := range l.events {
		item := c[e.Item.Key]
		if e.Kind == kv.EventDelete && e.revision > alive && item.Lease != 0 && ttlSetBy(item).revision <= written {
			prefix, _, _ := strings.Cut(item.Key, "/")
			counts[prefix]++
		}
		c.apply(e)
	}
	return counts
}

// moment is a point to restore, which lies between two times.
type moment struct{ from, to time.Time }

// restored returns the ledger with which a cluster begins at start, if restoring m has given it the
// revision rev. Leases keep their remaining time, so all times move forward. It fails if rev does
// not belong to m.
func (l ledger) restored(m moment, rev kv.Revision, start time.Time) (ledger, error) {
	var kept ledger
	pause := start.Sub(m.to)
	for _, a := range l.acks {
		before := a.Ended.Before(m.from)
		included := a.isWrite() && a.Revision <= rev
		switch {
		case before && a.Revision > rev:
			return kept, fmt.Errorf("revision %d for %v lacks %+v", rev, m.from, a)
		case included && a.Began.After(m.to):
			return kept, fmt.Errorf("revision %d for %v has the later write %+v", rev, m.to, a)
		case before || included:
			a.Began, a.Ended = a.Began.Add(pause), a.Ended.Add(pause)
			kept.acks = append(kept.acks, a)
		}
	}
	for _, e := range l.events {
		if e.revision <= rev {
			e.seen = e.seen.Add(pause)
			kept.events = append(kept.events, e)
		}
	}
	return kept, nil
}
