package timeline

import (
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
)

// This file answers questions about the claims and the marks of an archive. It does not touch the bucket.

// These end the names of the marks that lie beside the claims.
const rivalsSuffix, retiredSuffix, continuedSuffix = ".rivals", ".retired", ".continued"

// mark is the content of every mark. Some servers refuse empty objects.
var mark = []byte("\n")

// pair contains two timelines in the order of their names.
type pair [2]string

func pairOf(a, b string) pair { return pair{min(a, b), max(a, b)} }

func (p pair) markName() string { return claimsDir + p[0] + "_" + p[1] + rivalsSuffix }

func retiredName(timeline string) string { return claimsDir + timeline + retiredSuffix }

func continuedName(parent, child string) string {
	return claimsDir + parent + "_" + child + continuedSuffix
}

// claims is a listing of claimsDir, and those of the claims that have been read. Nothing changes it once it is shared.
type claims struct {
	listed  []archive.Object            // sorted by name
	files   map[string][]archive.Object // the claims of each timeline
	rivals  map[pair]bool               // timelines that were written at the same time
	retired map[string]bool             // timelines that an operator has given up
	parents map[string]string           // by child, as far as marks tell
	// settled has the timelines that a mark shows to be continued, and whose objects the newest data does not need. Their
	// claims are read only on demand, so that the cost of a start does not grow with the restores before it.
	settled   map[string]bool
	unsettled []string // see open

	read    map[string]bool // timelines
	list    []*claim
	newest  map[string]*claim // of each timeline
	damaged []string          // names
}

func sortByName(listed []archive.Object) {
	slices.SortFunc(listed, func(a, b archive.Object) int { return strings.Compare(a.Name, b.Name) })
}

// indexClaims returns what the names in a listing of claimsDir tell.
func indexClaims(listed []archive.Object) claims {
	sortByName(listed)
	all := claims{listed: listed, files: make(map[string][]archive.Object, len(listed)/2), rivals: map[pair]bool{}, retired: map[string]bool{},
		parents: make(map[string]string, len(listed)/2), settled: make(map[string]bool, len(listed)/2), read: map[string]bool{}, newest: map[string]*claim{}}
	for _, o := range listed {
		suffix := path.Ext(o.Name)
		stem := strings.TrimSuffix(strings.TrimPrefix(o.Name, claimsDir), suffix)
		switch one, other, _ := strings.Cut(stem, "_"); suffix {
		case rivalsSuffix:
			all.rivals[pairOf(one, other)] = true
		case retiredSuffix:
			all.retired[stem] = true
		case continuedSuffix:
			all.parents[other] = one
		case ".json":
			all.files[one] = append(all.files[one], o)
		}
	}
	for child, parent := range all.parents {
		if !all.retired[child] && !all.rivals[pairOf(child, parent)] {
			all.settled[parent] = true
		}
	}
	all.unsettled = all.claimedWith(func(name string) bool { return !all.settled[name] })
	return all
}

// with returns a copy that also has the claims of further timelines.
func (all claims) with(timelines []string, list []*claim, damaged []string) claims {
	all.read, all.newest, all.rivals = maps.Clone(all.read), maps.Clone(all.newest), maps.Clone(all.rivals)
	all.list, all.damaged = slices.Concat(all.list, list), slices.Concat(all.damaged, damaged)
	for _, name := range timelines {
		all.read[name] = true
	}
	for _, c := range list {
		if newest := all.newest[c.Timeline]; newest == nil || c.compare(newest) > 0 {
			all.newest[c.Timeline] = c
		}
		if c.Split {
			all.rivals[pairOf(c.Timeline, c.Origin.Timeline)] = true
		}
	}
	return all
}

// withOwn returns all with a claim that this member has just stored.
func (all claims) withOwn(c *claim) claims {
	if all.shows(c) {
		return all
	}
	return all.with([]string{c.Timeline}, []*claim{c}, nil)
}

// has reports whether the listing has shown an object.
func (all claims) has(name string) bool {
	_, found := slices.BinarySearchFunc(all.listed, name, func(o archive.Object, name string) int { return strings.Compare(o.Name, name) })
	return found
}

// sameNames reports whether two listings have shown the same objects.
func (all claims) sameNames(other claims) bool {
	return slices.EqualFunc(all.listed, other.listed, func(a, b archive.Object) bool { return a.Name == b.Name })
}

// claimed reports whether a timeline has a claim, damaged or not.
func (all claims) claimed(timeline string) bool { return len(all.files[timeline]) > 0 }

// claimedWith returns the sorted names of the timelines that have a claim, and that ok accepts.
func (all claims) claimedWith(ok func(timeline string) bool) (names []string) {
	for name := range all.files {
		if ok(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// open returns the timelines that have a claim and are not settled.
func (all claims) open() []string { return slices.Clone(all.unsettled) }

// inUse returns the open timelines that are not retired.
func (all claims) inUse() []string {
	return slices.DeleteFunc(all.open(), func(name string) bool { return all.retired[name] })
}

// of returns the newest claim of each timeline that has one of these witnesses, the newest first.
func (all claims) of(witnesses []string) (out []*claim) {
	for _, c := range slices.Backward(slices.SortedStableFunc(slices.Values(all.list), (*claim).compare)) {
		named := slices.ContainsFunc(witnesses, func(w string) bool { return slices.Contains(c.Witnesses, w) })
		if named && !slices.ContainsFunc(out, func(d *claim) bool { return d.Timeline == c.Timeline }) {
			out = append(out, c)
		}
	}
	return out
}

// rivalsOf returns the sorted rivals of a timeline that have not been retired.
func (all claims) rivalsOf(timeline string) (names []string) {
	for p := range all.rivals {
		if i := slices.Index(p[:], timeline); i >= 0 && !all.retired[p[1-i]] {
			names = append(names, p[1-i])
		}
	}
	slices.Sort(names)
	return names
}

// originOf returns the origin of a timeline, which is zero if it has none. Without its claim, a mark tells only that it goes
// on from the end of its parent.
func (all claims) originOf(timeline string) origin {
	if c := all.newest[timeline]; c != nil {
		return c.Origin
	}
	if parent := all.parents[timeline]; parent != "" {
		return origin{Timeline: parent, Point: archive.Point{Revision: math.MaxInt64}}
	}
	return origin{}
}

// ancestry returns the origin of a timeline, that of the origin, and so on.
func (all claims) ancestry(timeline string) (out []origin) {
	for o := all.originOf(timeline); o.Timeline != "" && len(out) < len(all.listed); o = all.originOf(o.Timeline) {
		out = append(out, o)
	}
	return out
}

// descends reports whether a timeline comes from another one, directly or not.
func (all claims) descends(timeline, from string) bool {
	for range all.listed { // damaged claims may form a circle
		if timeline = all.originOf(timeline).Timeline; timeline == "" || timeline == from {
			break
		}
	}
	return timeline != "" && timeline == from && len(all.listed) > 0
}

// children returns the timelines that come directly from one.
func (all claims) children(timeline string) []string {
	isChild := func(name string) bool { return all.originOf(name).Timeline == timeline }
	if all.settled[timeline] || all.retired[timeline] {
		return all.claimedWith(isChild)
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all.newest)), func(name string) bool { return !isChild(name) }) // others are settled only after their parents
}

// founded reports whether a leader has claimed a timeline. The claim of a founder alone may be left from an attempt that has failed.
func (all claims) founded(timeline string) bool {
	c := all.newest[timeline]
	return c == nil || c.Term > 0
}

// descendants returns the children of a timeline, and the open timelines that come from those, if they were founded. They have
// taken its place, unless its cluster still runs.
func (all claims) descendants(timeline string) []string {
	if len(all.children(timeline)) == 0 {
		return nil
	}
	return all.claimedWith(func(name string) bool {
		return all.founded(name) && (all.originOf(name).Timeline == timeline || !all.settled[name] && all.descends(name, timeline))
	})
}

// successor returns a timeline of a restored cluster that has taken the place of t, or "". If t has no data, a restore has
// passed it over, and has begun at its origin again.
func (all claims) successor(t *contents) string {
	if t.furthest() == nil {
		own := all.claimedAt(t.name)
		for _, name := range all.inUse() {
			if name != t.name && all.claimedAt(name).After(own) && all.descends(name, t.origin.Timeline) {
				return name
			}
		}
		return ""
	}
	for _, child := range all.children(t.name) {
		overtaken := !all.founded(child) && all.claimedAt(t.name).After(all.claimedAt(child))
		if !all.retired[child] && all.continues(child, t) && !overtaken {
			return child
		}
	}
	return ""
}

// challenged reports whether a founder alone has claimed a child of a timeline since the timeline's own last claim. A leader
// then claims again, which shows that the founder has not taken its place.
func (all claims) challenged(timeline string) bool {
	return slices.ContainsFunc(all.children(timeline), func(child string) bool {
		return !all.founded(child) && !all.claimedAt(timeline).After(all.claimedAt(child))
	})
}

// claimedAt returns when the newest claim of a timeline was stored, by the bucket's clock. It is zero if there is none.
func (all claims) claimedAt(timeline string) (at time.Time) {
	for _, o := range all.files[timeline] {
		if o.Modified.After(at) {
			at = o.Modified
		}
	}
	return at
}

// shows reports whether a claim, or a later one of its timeline, has been listed and read.
func (all claims) shows(c *claim) bool {
	newest := all.newest[c.Timeline]
	return newest != nil && newest.compare(c) >= 0
}

// continues reports whether the timeline child has all changes of t, and has taken its place.
func (all claims) continues(child string, t *contents) bool {
	o := all.originOf(child)
	return o.Timeline == t.name && t.revision() <= o.Revision && !all.rivals[pairOf(child, t.name)]
}

// contested reports whether a rival comes from a timeline, so that the history is also the rival's.
func (all claims) contested(timeline string) bool {
	return slices.ContainsFunc(all.rivalsOf(timeline), func(rival string) bool { return all.descends(rival, timeline) })
}

// contents returns the contents of a timeline before any object has been added.
func (all claims) contents(timeline string) *contents {
	t := &contents{name: timeline, origin: all.originOf(timeline), checksums: map[string]*object{}, unusable: map[string]bool{}, taken: map[uint64]bool{},
		sized: slices.ContainsFunc(all.files[timeline], func(o archive.Object) bool { return o.Size > 0 })}
	if c := all.newest[timeline]; c != nil {
		t.first = c.First
	}
	for _, c := range all.list {
		if c.Origin.Timeline == timeline {
			for _, seal := range c.Took {
				t.taken[seal] = true
			}
		}
	}
	return t
}

// retentionOf returns the retention that was last recorded for a timeline, or zero.
func (all claims) retentionOf(timeline string) time.Duration {
	var newest *claim
	for _, c := range all.list {
		if c.Timeline == timeline && c.Retention != 0 && (newest == nil || c.compare(newest) > 0) {
			newest = c
		}
	}
	if newest == nil {
		return 0
	}
	return newest.Retention
}
