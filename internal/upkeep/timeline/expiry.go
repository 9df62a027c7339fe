package timeline

import (
	"math"
	"slices"
	"strings"
	"time"
)

// This file decides what a leader settles and deletes. prune.go does it.

// unverifiedAge is how long a base without a checksum is left alone, because it may still be read back.
const unverifiedAge = 24 * time.Hour

// chores are what a leader does to an archive, in this order. After any of the steps, no base is left whose chunks are gone.
type chores struct {
	marks  []string
	delete []string
	cuts   []cut
	keep   map[string]bool // the names of objects that the cuts must spare
}

// cut deletes what a base at index makes unnecessary in a timeline, and then the objects in after.
type cut struct {
	*contents
	index uint64
	after []string
}

// expiry contains what decides a leader's chores.
type expiry struct {
	// c has the open timelines, what their newest points need, and the oldest of own's ancestors.
	c     *catalog
	own   *claim
	shown bool // see claims.shows
	// needed has the plans for the newest points of the open timelines.
	needed    []*plan
	retention time.Duration // negative to keep everything
	now       time.Time
}

// chores keeps the newest verified base that is older than the retention, and deletes what lies before it. That includes the
// timelines that this one continues, but they keep the longest retention that any of them has recorded. It never touches another
// branch or what that needs, because it may be the only copy of another cluster's data.
func (e *expiry) chores() (out chores) {
	all, tip := e.c.claims, e.c.find(e.own.Timeline)
	if tip == nil || all.retired[tip.name] || all.contested(tip.name) {
		return out
	}
	out.marks = e.settled(tip)
	if e.retention < 0 {
		return out
	}
	// The member's clock and the bucket's must agree that a base is old. One that is far ahead deletes nothing.
	now := e.now
	if written := tip.furthest().modified; written.Before(now) {
		now = written
	}
	out.delete, out.keep = e.oldClaims(), e.kept()
	for _, o := range tip.bases {
		if tip.checksums[o.name] == nil && o.modified.Before(now.Add(-unverifiedAge)) {
			out.delete = append(out.delete, o.name)
		}
	}
	lineage, longest := e.lineage(tip), e.retention
	for _, t := range lineage[1:] {
		if t != nil {
			longest = max(longest, all.retentionOf(t.name))
		}
	}
	e.cutLineage(&out, lineage, now.Add(-longest))
	if b := tip.oldBase(now.Add(-e.retention)); b != nil && longest > e.retention {
		out.cuts = append(out.cuts, cut{contents: tip, index: b.index})
	}
	return out
}

// settled returns the marks for the ancestors of tip that its newest point does not need.
func (e *expiry) settled(tip *contents) (marks []string) {
	all, p := e.c.claims, planNewest(tip)
	if p == nil {
		return nil
	}
	child := p.root().timeline.name
	for _, o := range all.ancestry(child) {
		if !all.settled[o.Timeline] {
			parent := e.c.find(o.Timeline)
			if parent == nil || all.retired[child] || !all.continues(child, parent) {
				break
			}
			marks = append(marks, continuedName(parent.name, child))
		}
		child = o.Timeline
	}
	return marks
}

// oldClaims returns the claims that own has replaced, and those of earlier restores that have stored nothing. If such a
// cluster still has a leader, that claims again.
func (e *expiry) oldClaims() (names []string) {
	all, own := e.c.claims, e.own.Timeline
	cutoff := all.claimedAt(own).Add(-Silence)
	if !e.shown {
		return nil
	}
	for _, c := range all.list {
		t := e.c.listed[c.Timeline]
		related := (c.Origin.Timeline == own || all.descends(own, c.Origin.Timeline)) && !all.descends(own, c.Timeline)
		unused := t != nil && t.furthest() == nil && len(t.bases) == 0 && !c.Split && related && all.claimedAt(c.Timeline).Before(cutoff)
		if unused || c.Timeline == own && c.compare(e.own) < 0 {
			names = append(names, c.name)
		}
	}
	for _, name := range all.damaged {
		if strings.HasPrefix(name, claimsDir+own+"_") && name != e.own.name {
			names = append(names, name)
		}
	}
	return names
}

// kept returns the names of the objects that the newest point of own, or of any timeline that is not continued, needs.
func (e *expiry) kept() map[string]bool {
	names := map[string]bool{}
	for _, p := range e.needed {
		if name := p.timeline.name; name == e.own.Timeline || !e.c.claims.descends(e.own.Timeline, name) {
			for _, o := range p.objects() {
				names[o.name] = true
			}
		}
	}
	return names
}

// lineage returns tip and those of its ancestors that are pruned together with it, newest first. It has nil for a settled one that
// has not been listed.
func (e *expiry) lineage(tip *contents) []*contents {
	all, lineage, child := e.c.claims, []*contents{tip}, tip.name
	for _, o := range all.ancestry(tip.name) {
		t := e.c.listed[o.Timeline]
		if all.contested(o.Timeline) || t == nil && !all.settled[o.Timeline] || t != nil && (!all.continues(child, t) || all.retentionOf(t.name) <= 0) {
			break
		}
		lineage, child = append(lineage, t), o.Timeline
	}
	return lineage
}

// oldBase returns the newest usable base that is older than cutoff, or nil.
func (c *contents) oldBase(cutoff time.Time) *object {
	return last(slices.DeleteFunc(c.usableBases(), func(o *object) bool { return o.modified.After(cutoff) || o.at.time().After(cutoff) }))
}

// cutLineage adds the cuts for what lies before the newest base that is older than cutoff. Timelines go oldest first, because
// a missing one in the middle would look like a fork.
func (e *expiry) cutLineage(out *chores, lineage []*contents, cutoff time.Time) {
	i := slices.IndexFunc(lineage, func(t *contents) bool { return t != nil && t.oldBase(cutoff) != nil })
	if i < 0 {
		return
	}
	all := e.c.claims
	for j := len(lineage) - 1; j > i && lineage[j] != nil; j-- {
		t := lineage[j]
		// A timeline that stays, for example because its retention is not known, would become a branch again without its child.
		if parent := t.origin.Timeline; j == len(lineage)-1 && !all.retired[parent] && e.c.find(parent) != nil && all.continues(t.name, e.c.find(parent)) {
			out.marks = append(out.marks, retiredName(parent))
		}
		whole := cut{contents: t, index: math.MaxUint64}
		if !t.keepsAny(out.keep) {
			whole.after = all.namesOf(t.name, out.marks)
		} else if !all.retired[t.name] {
			out.marks = append(out.marks, retiredName(t.name))
		}
		out.cuts = append(out.cuts, whole)
	}
	out.cuts = append(out.cuts, cut{contents: lineage[i], index: lineage[i].oldBase(cutoff).index})
}

func (c *contents) keepsAny(keep map[string]bool) bool {
	for name := range keep {
		if strings.HasPrefix(name, c.name+"/") {
			return true
		}
	}
	return false
}

// namesOf returns the marks that settle a timeline, also among the new ones, and then its claims. Without the claims, nobody
// would delete the marks.
func (all claims) namesOf(timeline string, newMarks []string) (names []string) {
	names = slices.Clone(newMarks)
	for _, o := range all.listed {
		names = append(names, o.Name)
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, claimsDir+timeline+"_") || !strings.HasSuffix(name, continuedSuffix)
	})
	for _, c := range all.list {
		if c.Timeline == timeline {
			names = append(names, c.name)
		}
	}
	return names
}

// baseNames returns the bases that the cut deletes, after their checksums, and the marks that put them in doubt.
func (c cut) baseNames(keep map[string]bool) (names []string) {
	for _, o := range c.checksums {
		if o.index < c.index && !keep[o.name] {
			names = append(names, o.name+checksumSuffix)
		}
	}
	slices.Sort(names)
	for _, o := range c.bases {
		if o.index < c.index && !keep[o.name] {
			names = append(names, o.name)
		}
	}
	for _, index := range c.doubts {
		if index < c.index {
			names = append(names, doubtName(c.name, index))
		}
	}
	return names
}
