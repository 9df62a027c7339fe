package sim

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/replkv/replkv"
)

// past contains everything that was committed, as reported by watches.
type past struct {
	missing []replkv.Revision // revisions that no watch received, in order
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

func newPast(events map[replkv.Revision][]replkv.Event, final replkv.Revision) (*past, error) {
	p := &past{final: final, events: events, keys: map[string][]version{}, writes: map[string]replkv.Revision{}}
	for rev := replkv.Revision(2); rev <= final; rev++ {
		if len(events[rev]) == 0 {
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
		return version{rev: 1}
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
func (p *past) checkVersions(r *run) {
	for rev := replkv.Revision(2); rev <= p.final; rev++ {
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
