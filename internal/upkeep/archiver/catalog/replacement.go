package catalog

import (
	"math"
	"slices"

	"github.com/replkv/replkv/archive"
)

// This file decides whether an automatic restore has replaced a cluster, and what it has kept of it.

// Replacement returns the timeline of the cluster that has taken the place of the one with the owner
// record own, or "". line is archive.Config.Timeline. Only a cluster that has had a leader, and is
// not retired, can do that, in one of three ways:
//
//   - It has restored itself from own's timeline, or from a descendant.
//   - It has restored itself into another branch, which is newer both by the bucket's clock and by
//     its revision. Either alone can be wrong after a clock was.
//   - It is an ancestor, and has come back before own's automatic restore had a leader.
//
// A restore by hand replaces nothing, because it may be a drill.
func (meta Metadata) Replacement(own *OwnerRecord, line string) string {
	from := own.Origin.Timeline
	for _, name := range meta.RestoreCandidates(line) {
		other := meta.NewestRecord[name]
		newer := meta.recordStoredAt(name).After(meta.recordStoredAt(own.Timeline))
		switch {
		case name == own.Timeline || other == nil || other.Term == 0:
		case name == from || meta.descendsFrom(from, name):
			if own.Origin.AutoRestored && !meta.hasHadLeader(own.Timeline) && newer {
				return name
			}
		case !other.Origin.AutoRestored:
		case meta.descendsFrom(name, own.Timeline), newer && other.RevisionBound.Revision >= own.RevisionBound.Revision:
			return name
		}
	}
	return ""
}

// Ancestors returns the parent of a timeline, then that one's parent, and so on.
func (meta Metadata) Ancestors(timeline string) (names []string) {
	for _, o := range meta.Ancestry(timeline) {
		names = append(names, o.Timeline)
	}
	return names
}

// Beyond returns successor with its ancestors and descendants, except for own's timeline, the
// ancestors of that, and those that are retired.
func (meta Metadata) Beyond(own *OwnerRecord, successor string) []string {
	shared := append(meta.Ancestors(own.Origin.Timeline), own.Origin.Timeline, own.Timeline)
	ancestors := meta.Ancestors(successor)
	return meta.TimelinesWhere(func(name string) bool {
		related := slices.Contains(ancestors, name) || meta.descendsFrom(name, successor)
		return name == successor || (related && !slices.Contains(shared, name) && !meta.Retired[name])
	})
}

// Inherited returns the point up to which a timeline has the writes of the one named ancestor. ok is
// false if it does not descend from that one, or if no downloaded owner record shows the point.
func (meta Metadata) Inherited(timeline, ancestor string) (_ Origin, ok bool) {
	if timeline == ancestor {
		return Origin{Timeline: ancestor, Point: archive.Point{Revision: math.MaxInt64}}, true
	}
	ancestry := meta.Ancestry(timeline)
	i := slices.IndexFunc(ancestry, func(o Origin) bool { return o.Timeline == ancestor })
	if i < 0 || ancestry[i].Revision == math.MaxInt64 { // see OriginOf
		return Origin{}, false
	}
	return ancestry[i], true
}
