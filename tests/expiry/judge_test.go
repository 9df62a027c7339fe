package expiry

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv"
)

const (
	rounding = 20 * time.Millisecond  // how far a reported time may be off, because a commit lies between a clock and its entry
	grace    = 500 * time.Millisecond // how long the deletion of a lease that is due may take
	callTime = 400 * time.Millisecond // enough for a call and its checks
)

// changes returns the events since the last call, by revision. It moves those of index rows into
// the model.
func (r *run) changes() (out [][]replkv.Event) {
	newest, err := r.db().Revision(r.ctx)
	r.check(err)
	if newest == r.seen {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, time.Minute)
	defer cancel()
	for change, err := range r.db().Watch(ctx, replkv.All(), replkv.AfterRevision(r.seen)) {
		r.check(err)
		if events := r.withoutRows(change.Events); len(events) > 0 {
			out = append(out, events)
		}
		r.seen = change.Revision
		if r.seen >= newest {
			break
		}
	}
	return out
}

// withoutRows also checks that records and their index rows are deleted at one revision.
func (r *run) withoutRows(events []replkv.Event) (rest []replkv.Event) {
	unmatched := 0
	for _, e := range events {
		key := e.Item.Key
		if !strings.HasPrefix(key, indexRows) {
			rest = append(rest, e)
			if e.Kind == replkv.EventDelete && strings.HasPrefix(key, records) {
				unmatched++
			}
			continue
		}
		if e.Kind == replkv.EventDelete {
			unmatched--
		}
		delete(r.rows, key)
		if e.Item.Lease != 0 {
			r.rows[key] = e.Item.Lease
		}
	}
	if unmatched > 0 {
		r.t.Fatalf("a record was deleted without its index row: %+v", events)
	}
	return rest
}

// expect checks that the store has had exactly these effects, at one revision.
func (r *run) expect(want effects) {
	got := r.changes()
	if len(got) != min(1, len(want)) {
		r.t.Fatalf("got the events %+v, want one revision for %q", got, slices.Sorted(maps.Keys(want)))
	}
	if len(got) > 0 {
		r.match(got[0], want)
	}
}

// match compares the events of a revision with the effects, learns the IDs of new leases, and
// applies the effects.
func (r *run) match(events []replkv.Event, want effects) {
	if len(events) != len(want) {
		r.t.Fatalf("got the events %+v, want those of %q", events, slices.Sorted(maps.Keys(want)))
	}
	for _, e := range events {
		after, ok := want[e.Item.Key]
		if !ok || (after == nil) != (e.Kind == replkv.EventDelete) {
			r.t.Fatalf("unexpected event %+v", e)
		}
		if after == nil {
			continue
		}
		if after.lease != nil && after.lease.id == 0 {
			r.learnID(after.lease, e.Item.Lease)
		}
		r.sameItem(e.Item, *after)
	}
	r.apply(want)
}

func (r *run) learnID(l *lease, id replkv.LeaseID) {
	if id == 0 || r.byID[id] != nil {
		r.t.Fatalf("got the lease %d, want a new one", id)
	}
	l.id = id
	r.byID[id] = l
}

func (r *run) sameItem(got replkv.Item, want item) {
	if string(got.Value) != want.value || got.Lease != want.lease.ID() {
		r.t.Fatalf("%s is %q with the lease %d, want %q with %v", got.Key, got.Value, got.Lease, want.value, want.lease)
	}
}

// observe judges the expiries since the last call, and the leases that are left.
func (r *run) observe() {
	asked := time.Now()
	for _, events := range r.changes() {
		l := r.items[events[0].Item.Key].lease
		if l == nil {
			r.t.Fatalf("a permanent key has changed by itself: %+v", events)
		}
		r.mayBeGone(l)
		r.match(events, r.end(l))
		r.expiries++
	}
	listed := r.listLeases()
	for l := range r.leases {
		if !listed[l] {
			r.mayBeGone(l)
		}
		if !listed[l] && len(l.keys) == 0 { // otherwise, events must follow
			r.end(l)
		} else if asked.After(l.latest.Add(grace)) {
			r.t.Fatalf("%v still exists %v after its time", l, asked.Sub(l.latest))
		}
	}
}

func (r *run) mayBeGone(l *lease) {
	if early := time.Until(l.earliest); early > 0 {
		r.t.Fatalf("%v is gone %v before its time", l, early)
	}
}

func (r *run) listLeases() map[*lease]bool {
	asked := time.Now()
	infos, err := r.db().Leases(r.ctx)
	r.check(err)
	listed := map[*lease]bool{}
	for _, info := range infos {
		listed[r.sameLease(info, asked)] = true
	}
	if len(listed) != len(infos) || !slices.IsSortedFunc(infos, func(a, b replkv.LeaseInfo) int { return cmp.Compare(a.ID, b.ID) }) {
		r.t.Fatalf("the leases are not in ascending order: %+v", infos)
	}
	return listed
}

// sameLease judges an answer that has just arrived. The leader must then keep to the time that it
// has reported.
func (r *run) sameLease(info replkv.LeaseInfo, asked time.Time) *lease {
	l := r.byID[info.ID]
	if !r.leases[l] || info.TTL != l.ttl || info.Remaining > l.ttl {
		r.t.Fatalf("got %+v, but the model has %v, live: %t", info, l, r.leases[l])
	}
	from, to := asked.Add(info.Remaining-rounding), time.Now().Add(info.Remaining+rounding)
	if to.Before(l.earliest) {
		r.t.Fatalf("%v is due %v before its time", l, l.earliest.Sub(to))
	}
	if info.Remaining > 0 && from.After(l.latest) {
		r.t.Fatalf("%v is due %v after its time", l, from.Sub(l.latest))
	}
	if info.Remaining > 0 && from.After(l.earliest) {
		l.earliest = from
	}
	if to.Before(l.latest) {
		l.latest = to
	}
	return l
}

// pass lets at least d pass, and looks at each lease just before its end and after it. It returns
// when no lease will end within quiet, so that the model knows the result of the next call.
func (r *run) pass(d, quiet time.Duration) {
	for end := time.Now().Add(d); ; {
		r.observe()
		rest := max(0, time.Until(end))
		next := rest + quiet
		for l := range r.leases {
			next = min(next, time.Until(l.earliest))
		}
		switch {
		case rest == 0 && next == quiet:
			return
		case next == rest+quiet:
			time.Sleep(rest)
		case next > 2*rounding:
			time.Sleep(next - rounding)
		default:
			time.Sleep(grace / 4)
		}
	}
}

// compareItems reads all keys from each member.
func (r *run) compareItems() {
	for _, i := range r.c.Up() {
		r.check(r.c.DB(i).Ready(r.ctx))
		n := 0
		for got, err := range r.c.DB(i).Scan(r.ctx, replkv.All(), replkv.AtRevision(r.seen)) {
			r.check(err)
			if !strings.HasPrefix(got.Key, indexRows) {
				r.sameItem(got, r.items[got.Key])
				n++
			}
		}
		if n != len(r.items) {
			r.t.Fatalf("member %d has %d keys, want %d", i, n, len(r.items))
		}
	}
}
