package catalog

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
const rivalsSuffix, RetiredSuffix, ContinuedSuffix = ".rivals", ".retired", ".continued"

// Mark is the content of every mark. Some servers refuse empty objects.
var Mark = []byte("\n")

// Pair contains two timelines in the order of their names.
type Pair [2]string

func PairOf(a, b string) Pair { return Pair{min(a, b), max(a, b)} }

func (p Pair) MarkName() string { return ClaimsDir + p[0] + "_" + p[1] + rivalsSuffix }

func RetiredName(timeline string) string { return ClaimsDir + timeline + RetiredSuffix }

func continuedName(parent, child string) string {
	return ClaimsDir + parent + "_" + child + ContinuedSuffix
}

// Claims is a listing of ClaimsDir, and those of the claims that have been read. Nothing changes it once it is shared.
type Claims struct {
	Listed  []archive.Object            // sorted by name
	Files   map[string][]archive.Object // the claims of each timeline
	Rivals  map[Pair]bool               // timelines that were written at the same time
	Retired map[string]bool             // timelines that an operator has given up
	parents map[string]string           // by child, as far as marks tell
	// Settled has the timelines that a mark shows to be continued, and whose objects the newest data does not need. Their
	// claims are read only on demand, so that the cost of a start does not grow with the restores before it.
	Settled   map[string]bool
	unsettled []string // see open

	Read    map[string]bool // timelines
	List    []*Claim
	Newest  map[string]*Claim // of each timeline
	Damaged []string          // names
}

// SortByName sorts a listing, which an archive may return in any order.
func SortByName(listed []archive.Object) {
	slices.SortFunc(listed, func(a, b archive.Object) int { return strings.Compare(a.Name, b.Name) })
}

// IndexClaims returns what the names in a listing of ClaimsDir tell.
func IndexClaims(listed []archive.Object) Claims {
	SortByName(listed)
	all := Claims{Listed: listed, Files: make(map[string][]archive.Object, len(listed)/2), Rivals: map[Pair]bool{}, Retired: map[string]bool{},
		parents: make(map[string]string, len(listed)/2), Settled: make(map[string]bool, len(listed)/2), Read: map[string]bool{}, Newest: map[string]*Claim{}}
	for _, o := range listed {
		suffix := path.Ext(o.Name)
		stem := strings.TrimSuffix(strings.TrimPrefix(o.Name, ClaimsDir), suffix)
		switch one, other, _ := strings.Cut(stem, "_"); suffix {
		case rivalsSuffix:
			all.Rivals[PairOf(one, other)] = true
		case RetiredSuffix:
			all.Retired[stem] = true
		case ContinuedSuffix:
			all.parents[other] = one
		case ".json":
			all.Files[one] = append(all.Files[one], o)
		}
	}
	for child, parent := range all.parents {
		if !all.Retired[child] && !all.Rivals[PairOf(child, parent)] {
			all.Settled[parent] = true
		}
	}
	all.unsettled = all.ClaimedWith(func(name string) bool { return !all.Settled[name] })
	return all
}

// With returns a copy that also has the claims of further timelines.
func (all Claims) With(timelines []string, list []*Claim, damaged []string) Claims {
	all.Read, all.Newest, all.Rivals = maps.Clone(all.Read), maps.Clone(all.Newest), maps.Clone(all.Rivals)
	all.List, all.Damaged = slices.Concat(all.List, list), slices.Concat(all.Damaged, damaged)
	for _, name := range timelines {
		all.Read[name] = true
	}
	for _, c := range list {
		if newest := all.Newest[c.Timeline]; newest == nil || c.compare(newest) > 0 {
			all.Newest[c.Timeline] = c
		}
		if c.Split {
			all.Rivals[PairOf(c.Timeline, c.Origin.Timeline)] = true
		}
	}
	return all
}

// WithOwn returns all with a claim that this member has just stored.
func (all Claims) WithOwn(c *Claim) Claims {
	if all.Shows(c) {
		return all
	}
	return all.With([]string{c.Timeline}, []*Claim{c}, nil)
}

// Has reports whether the listing has shown an object.
func (all Claims) Has(name string) bool {
	_, found := slices.BinarySearchFunc(all.Listed, name, func(o archive.Object, name string) int { return strings.Compare(o.Name, name) })
	return found
}

// SameNames reports whether two listings have shown the same objects.
func (all Claims) SameNames(other Claims) bool {
	return slices.EqualFunc(all.Listed, other.Listed, func(a, b archive.Object) bool { return a.Name == b.Name })
}

// Claimed reports whether a timeline has a claim, damaged or not.
func (all Claims) Claimed(timeline string) bool { return len(all.Files[timeline]) > 0 }

// ClaimedWith returns the sorted names of the timelines that have a claim, and that ok accepts.
func (all Claims) ClaimedWith(ok func(timeline string) bool) (names []string) {
	for name := range all.Files {
		if ok(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Open returns the timelines that have a claim and are not settled.
func (all Claims) Open() []string { return slices.Clone(all.unsettled) }

// InUse returns the open timelines that are not retired.
func (all Claims) InUse() []string {
	return slices.DeleteFunc(all.Open(), func(name string) bool { return all.Retired[name] })
}

// Of returns the newest claim of each timeline that has one of these witnesses, the newest first.
func (all Claims) Of(witnesses []string) (out []*Claim) {
	for _, c := range slices.Backward(slices.SortedStableFunc(slices.Values(all.List), (*Claim).compare)) {
		named := slices.ContainsFunc(witnesses, func(w string) bool { return slices.Contains(c.Witnesses, w) })
		if named && !slices.ContainsFunc(out, func(d *Claim) bool { return d.Timeline == c.Timeline }) {
			out = append(out, c)
		}
	}
	return out
}

// RivalsOf returns the sorted rivals of a timeline that have not been retired.
func (all Claims) RivalsOf(timeline string) (names []string) {
	for p := range all.Rivals {
		if i := slices.Index(p[:], timeline); i >= 0 && !all.Retired[p[1-i]] {
			names = append(names, p[1-i])
		}
	}
	slices.Sort(names)
	return names
}

// OriginOf returns the origin of a timeline, which is zero if it has none. Without its claim, a mark tells only that it goes
// on from the end of its parent.
func (all Claims) OriginOf(timeline string) Origin {
	if c := all.Newest[timeline]; c != nil {
		return c.Origin
	}
	if parent := all.parents[timeline]; parent != "" {
		return Origin{Timeline: parent, Point: archive.Point{Revision: math.MaxInt64}}
	}
	return Origin{}
}

// Ancestry returns the origin of a timeline, that of the origin, and so on.
func (all Claims) Ancestry(timeline string) (out []Origin) {
	for o := all.OriginOf(timeline); o.Timeline != "" && len(out) < len(all.Listed); o = all.OriginOf(o.Timeline) {
		out = append(out, o)
	}
	return out
}

// descends reports whether a timeline comes from another one, directly or not.
func (all Claims) descends(timeline, from string) bool {
	for range all.Listed { // damaged claims may form a circle
		if timeline = all.OriginOf(timeline).Timeline; timeline == "" || timeline == from {
			break
		}
	}
	return timeline != "" && timeline == from && len(all.Listed) > 0
}

// children returns the timelines that come directly from one.
func (all Claims) children(timeline string) []string {
	isChild := func(name string) bool { return all.OriginOf(name).Timeline == timeline }
	if all.Settled[timeline] || all.Retired[timeline] {
		return all.ClaimedWith(isChild)
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all.Newest)), func(name string) bool { return !isChild(name) }) // others are settled only after their parents
}

// founded reports whether a leader has claimed a timeline. The claim of a founder alone may be left from an attempt that has failed.
func (all Claims) founded(timeline string) bool {
	c := all.Newest[timeline]
	return c == nil || c.Term > 0
}

// Descendants returns the children of a timeline, and the open timelines that come from those, if they were founded. They have
// taken its place, unless its cluster still runs.
func (all Claims) Descendants(timeline string) []string {
	if len(all.children(timeline)) == 0 {
		return nil
	}
	return all.ClaimedWith(func(name string) bool {
		return all.founded(name) && (all.OriginOf(name).Timeline == timeline || !all.Settled[name] && all.descends(name, timeline))
	})
}

// Successor returns a timeline of a restored cluster that has taken the place of t, or "". If t has no data, a restore has
// passed it over, and has begun at its origin again.
func (all Claims) Successor(t *Contents) string {
	if t.Furthest() == nil {
		own := all.claimedAt(t.Name)
		for _, name := range all.InUse() {
			if name != t.Name && all.claimedAt(name).After(own) && all.descends(name, t.Origin.Timeline) {
				return name
			}
		}
		return ""
	}
	for _, child := range all.children(t.Name) {
		overtaken := !all.founded(child) && all.claimedAt(t.Name).After(all.claimedAt(child))
		if !all.Retired[child] && all.Continues(child, t) && !overtaken {
			return child
		}
	}
	return ""
}

// Challenged reports whether a founder alone has claimed a child of a timeline since the timeline's own last claim. A leader
// then claims again, which shows that the founder has not taken its place.
func (all Claims) Challenged(timeline string) bool {
	return slices.ContainsFunc(all.children(timeline), func(child string) bool {
		return !all.founded(child) && !all.claimedAt(timeline).After(all.claimedAt(child))
	})
}

// claimedAt returns when the newest claim of a timeline was stored, by the bucket's clock. It is zero if there is none.
func (all Claims) claimedAt(timeline string) (at time.Time) {
	for _, o := range all.Files[timeline] {
		if o.Modified.After(at) {
			at = o.Modified
		}
	}
	return at
}

// Shows reports whether a claim, or a later one of its timeline, has been listed and read.
func (all Claims) Shows(c *Claim) bool {
	newest := all.Newest[c.Timeline]
	return newest != nil && newest.compare(c) >= 0
}

// Continues reports whether the timeline child has all changes of t, and has taken its place.
func (all Claims) Continues(child string, t *Contents) bool {
	o := all.OriginOf(child)
	return o.Timeline == t.Name && t.revision() <= o.Revision && !all.Rivals[PairOf(child, t.Name)]
}

// contested reports whether a rival comes from a timeline, so that the history is also the rival's.
func (all Claims) contested(timeline string) bool {
	return slices.ContainsFunc(all.RivalsOf(timeline), func(rival string) bool { return all.descends(rival, timeline) })
}

// Contents returns the contents of a timeline before any object has been added.
func (all Claims) Contents(timeline string) *Contents {
	t := &Contents{Name: timeline, Origin: all.OriginOf(timeline), Checksums: map[string]*Object{}, Unusable: map[string]bool{}, taken: map[uint64]bool{},
		sized: slices.ContainsFunc(all.Files[timeline], func(o archive.Object) bool { return o.Size > 0 })}
	if c := all.Newest[timeline]; c != nil {
		t.first = c.First
	}
	for _, c := range all.List {
		if c.Origin.Timeline == timeline {
			for _, seal := range c.Took {
				t.taken[seal] = true
			}
		}
	}
	return t
}

// retentionOf returns the retention that was last recorded for a timeline, or zero.
func (all Claims) retentionOf(timeline string) time.Duration {
	var newest *Claim
	for _, c := range all.List {
		if c.Timeline == timeline && c.Retention != 0 && (newest == nil || c.compare(newest) > 0) {
			newest = c
		}
	}
	if newest == nil {
		return 0
	}
	return newest.Retention
}

// Concerning returns the timelines in use that may have what a restore of line, or of any branch if that is "", would take.
func (all Claims) Concerning(line string) []string {
	return slices.DeleteFunc(all.InUse(), func(name string) bool {
		return line != "" && name != line && all.OriginOf(name).Line != line && !all.descends(name, line)
	})
}
