package watch

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/kv"
)

// shared is a change that may be in the queues of several watchers.
type shared struct {
	kv.Change
	size   int64
	common bool // more than one watcher receives the change, so its memory must be copied
	hub    *Hub
	refs   atomic.Int64 // number of queues that contain the change, plus the functions that are using it

	sorting sync.Once
	sorted  []int32 // positions of the events, by kind and key; see find
}

func (s *shared) release() {
	if s.refs.Add(-1) == 0 {
		s.hub.bytes.Add(-s.size)
	}
}

// eventBytes is the approximate size of an event without its key and values.
const eventBytes = 128

func sizeOf(c *kv.Change) (n int64) {
	for i := range c.Events {
		e := &c.Events[i]
		n += int64(eventBytes + len(e.Item.Key) + len(e.Item.Value))
		if e.Prev != nil {
			n += int64(eventBytes + len(e.Prev.Value))
		}
	}
	return n
}

// fewEvents is the size up to which scanning a change is cheaper than sorting it.
const fewEvents = 16

// find returns the positions of the events of one kind in r, sorted by key. The first call sorts
// the events for all watchers.
func (s *shared) find(kind kv.EventKind, r kv.Range) []int32 {
	compare := func(at int32, kind kv.EventKind, key string) int {
		e := &s.Events[at]
		return cmp.Or(cmp.Compare(e.Kind, kind), strings.Compare(e.Item.Key, key))
	}
	s.sorting.Do(func() {
		s.sorted = make([]int32, len(s.Events))
		for i := range s.sorted {
			s.sorted[i] = int32(i)
		}
		slices.SortFunc(s.sorted, func(a, b int32) int { return compare(a, s.Events[b].Kind, s.Events[b].Item.Key) })
	})
	from, _, _ := r.Bounds()
	rest := s.sorted[sort.Search(len(s.sorted), func(i int) bool { return compare(s.sorted[i], kind, from) >= 0 }):]
	return rest[:sort.Search(len(rest), func(i int) bool {
		e := &s.Events[rest[i]]
		return e.Kind != kind || !r.Contains(e.Item.Key)
	})]
}

// candidates returns the events among which a watcher finds its own, in their original order.
// Unless the change is small, their number follows the number of events that the watcher wants.
func (s *shared) candidates(o *Options) []kv.Event {
	if len(s.Events) <= fewEvents {
		return s.Events
	}
	var puts, deletes []int32
	if o.Wants(kv.EventPut) {
		puts = s.find(kv.EventPut, o.Range)
	}
	if o.Wants(kv.EventDelete) {
		deletes = s.find(kv.EventDelete, o.Range)
	}
	events := s.Events
	if 4*(len(puts)+len(deletes)) < len(events) {
		own := slices.Concat(puts, deletes)
		slices.Sort(own)
		events = make([]kv.Event, len(own))
		for i, at := range own {
			events[i] = s.Events[at]
		}
	}
	s.hub.examined.Add(int64(len(events)))
	return events
}

// own returns the events in a shared change that this watcher wants. It copies keys and values only
// if the caller may modify them and other watchers receive the same change.
func (w *Watcher) own(s *shared) kv.Change {
	defer s.release()
	if !s.common { // the hub has read only what w wants
		return s.Change
	}
	out, events := kv.Change{Revision: s.Revision}, s.candidates(&w.o)
	copies := !w.o.Shared
	wants := func(e *kv.Event) bool {
		return len(events) == 1 || (w.o.Range.Contains(e.Item.Key) && w.o.Wants(e.Kind)) // the hub has checked that w wants at least one event
	}
	whole := !copies
	for i := 0; whole && i < len(events); i++ {
		whole = wants(&events[i]) && (events[i].Prev == nil || w.o.Previous)
	}
	if whole {
		out.Events = events
		return out
	}
	for _, e := range events {
		if !wants(&e) {
			continue
		}
		if copies {
			e.Item.Value = clone(e.Item.Value)
		}
		switch {
		case !w.o.Previous:
			e.Prev = nil
		case copies && e.Prev != nil:
			prev := *e.Prev
			prev.Value = clone(prev.Value)
			e.Prev = &prev
		}
		out.Events = append(out.Events, e)
	}
	return out
}

// clone copies b. A copy of an empty slice is not nil.
func clone(b []byte) []byte {
	if b == nil {
		return nil
	}
	return append(make([]byte, 0, len(b)), b...)
}
