package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/replkv/replkv"
)

// past contains everything that was committed, as reported by watches.
type past struct {
	missing []replkv.Revision // revisions that no watch received, in order
	start   replkv.Revision   // the revision before the first, at which no key existed
	final   replkv.Revision
	events  map[replkv.Revision][]replkv.Event
	keys    map[string][]version       // the versions of each key, in order
	writes  map[string]replkv.Revision // the revision at which each unique value was written; see identity
}

// version is the state of a key from revision rev on.
type version struct {
	rev  replkv.Revision
	item replkv.Item // the zero Item if the key was deleted
}

func newPast(events map[replkv.Revision][]replkv.Event, start, final replkv.Revision) (*past, error) {
	p := &past{start: start, final: final, events: events, keys: map[string][]version{}, writes: map[string]replkv.Revision{}}
	for rev := start + 1; rev <= final; rev++ {
		if _, seen := events[rev]; !seen {
			p.missing = append(p.missing, rev)
			continue
		}
		for _, e := range events[rev] {
			v := version{rev: rev}
			if e.Kind == replkv.EventPut {
				v.item = e.Item
				if id := identity(e.Item.Key, string(e.Item.Value)); id != "" {
					if was, twice := p.writes[id]; twice {
						return p, fmt.Errorf("%s was written at revisions %d and %d", id, was, rev)
					}
					p.writes[id] = rev
				}
			}
			p.keys[e.Item.Key] = append(p.keys[e.Item.Key], v)
		}
	}
	return p, nil
}

// whole reports whether no revision is missing.
func (p *past) whole() bool { return len(p.missing) == 0 }

// gap returns the first missing revision that is higher than after.
func (p *past) gap(after replkv.Revision) replkv.Revision {
	i, _ := slices.BinarySearch(p.missing, after+1)
	if i == len(p.missing) {
		return math.MaxInt64
	}
	return p.missing[i]
}

// last returns the last known change to key at or before revision rev.
func (p *past) last(key string, rev replkv.Revision) version {
	vs := p.keys[key]
	i, found := slices.BinarySearchFunc(vs, rev, func(v version, rev replkv.Revision) int { return cmp.Compare(v.rev, rev) })
	switch {
	case found:
		return vs[i]
	case i == 0:
		return version{rev: p.start}
	}
	return vs[i-1]
}

// at returns the last known state of key at revision rev, or the zero Item if the key did not
// exist.
func (p *past) at(key string, rev replkv.Revision) replkv.Item { return p.last(key, rev).item }

// known reports whether the result of at is certain. This is the case if no revision is missing
// between the last known change and rev.
func (p *past) known(key string, rev replkv.Revision) bool { return p.gap(p.last(key, rev).rev) > rev }

// until returns the revision of the next change to key after rev.
func (p *past) until(key string, rev replkv.Revision) replkv.Revision {
	for _, v := range p.keys[key] {
		if v.rev > rev {
			return v.rev
		}
	}
	return math.MaxInt64
}

// checkVersions replays all events, and checks that their revisions and versions are consistent.
func (p *past) checkVersions(r *Load) {
	for rev := p.start + 1; rev <= p.final; rev++ {
		for _, e := range p.events[rev] {
			if !p.known(e.Item.Key, rev-1) {
				continue
			}
			before := p.at(e.Item.Key, rev-1)
			create := cmp.Or(before.CreateRevision, rev)
			switch {
			case e.Kind == replkv.EventDelete && before.ModRevision == 0:
				r.fail("%s: it was absent", describeEvent(e))
			case e.Kind == replkv.EventPut && (e.Item.CreateRevision != create || e.Item.Version != before.Version+1 || e.Item.ModRevision != rev):
				r.fail("%s: want created at %d, version %d", describeEvent(e), create, before.Version+1)
			}
		}
	}
}

// same reports whether two items are equal.
func same(a, b replkv.Item) bool {
	return a.Key == b.Key && string(a.Value) == string(b.Value) && a.CreateRevision == b.CreateRevision &&
		a.ModRevision == b.ModRevision && a.Version == b.Version && a.Lease == b.Lease
}

// ReadPast reads from each member what was committed, and checks that all report the same. If the history may have
// been compacted, it relies on the events that the watches received. Call it after Settle.
func (r *Load) ReadPast(ctx context.Context) (err error) {
	if r.cfg.Compacts {
		for _, w := range r.work {
			if w, ok := w.(*watches); ok {
				r.past, err = newPast(w.seen(), r.cfg.Start, w.final)
			}
		}
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	events := map[replkv.Revision][]replkv.Event{}
	final, err := r.firstUp().Revision(ctx)
	if err != nil {
		return fmt.Errorf("read the final revision: %w", err)
	}
	for _, i := range r.cfg.Cluster.Up() {
		if err := r.readMember(ctx, i, final, events); err != nil {
			return err
		}
	}
	for rev := r.cfg.Start + 1; r.cfg.Shared && rev <= final; rev++ {
		if events[rev] == nil {
			events[rev] = []replkv.Event{}
		}
	}
	r.past, err = newPast(events, r.cfg.Start, final)
	if err == nil && !r.past.whole() {
		err = errors.New("revisions are missing from the history")
	}
	return err
}

func (r *Load) readMember(ctx context.Context, i int, final replkv.Revision, events map[replkv.Revision][]replkv.Event) error {
	if final <= r.cfg.Start {
		return nil
	}
	db, id := r.cfg.Cluster.Member(i)
	for c, err := range db.Watch(ctx, replkv.All(), replkv.AfterRevision(r.cfg.Start), replkv.WithProgress(100*time.Millisecond)) {
		if err != nil {
			return fmt.Errorf("read the history of member %s: %w", id, err)
		}
		if !c.Progress {
			known, ok := events[c.Revision]
			if ok && !slices.EqualFunc(known, c.Events, func(a, b replkv.Event) bool { return a.Kind == b.Kind && same(a.Item, b.Item) }) {
				return fmt.Errorf("member %s reports %v at revision %d, but another member reports %v", id, c.Events, c.Revision, known)
			}
			events[c.Revision] = c.Events
		}
		if c.Revision >= final {
			break
		}
	}
	return nil
}

// Final returns the last revision that ReadPast has found, or 0.
func (r *Load) Final() replkv.Revision {
	if r.past == nil {
		return 0
	}
	return r.past.final
}

// Differences compares all items of a store with what was committed up to a revision.
func (r *Load) Differences(rev replkv.Revision, all []replkv.Item) (wrong []string) {
	items := map[string]replkv.Item{}
	for _, item := range all {
		if items[item.Key] = item; r.past.keys[item.Key] == nil && r.past.known(item.Key, rev) {
			wrong = append(wrong, item.Key+" was never written")
		}
	}
	for key := range r.past.keys {
		if want := r.past.at(key, rev); r.past.known(key, rev) && !same(items[key], want) {
			wrong = append(wrong, fmt.Sprintf("%s is %+v, want %+v", key, items[key], want))
		}
	}
	return wrong
}
