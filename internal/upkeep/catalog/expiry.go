package catalog

import (
	"math"
	"slices"
	"strings"
	"time"
)

// This file decides what a leader settles and deletes. prune.go does it.

// Silence is how long founders wait after the last sign of life.
const Silence = 30 * time.Second

// unverifiedAge is how long a base without a checksum is left alone, because it may still be read back.
const unverifiedAge = 24 * time.Hour

// Chores are what a leader does to an archive, in this order. After any of the steps, no base is left whose chunks are gone.
type Chores struct {
	Marks  []string
	Delete []string
	Cuts   []Cut
	Keep   map[string]bool // the names of objects that the cuts must spare
}

// Cut deletes what a base at index makes unnecessary in a timeline, and then the objects in after.
type Cut struct {
	*Contents
	Index uint64
	After []string
}

// Expiry contains what decides a leader's chores.
type Expiry struct {
	// Catalog has the open timelines, what their newest points need, and the oldest of own's ancestors.
	Catalog *Catalog
	Own     *Claim
	Shown   bool // see claims.shows
	// Needed has the plans for the newest points of the open timelines.
	Needed    []*Plan
	Retention time.Duration // negative to keep everything
	Now       time.Time
}

// Chores keeps the newest verified base that is older than the retention, and deletes what lies before it. That includes the
// timelines that this one continues, but they keep the longest retention that any of them has recorded. It never touches another
// branch or what that needs, because it may be the only copy of another cluster's data.
func (e *Expiry) Chores() (out Chores) {
	all, tip := e.Catalog.Claims, e.Catalog.Find(e.Own.Timeline)
	if tip == nil || all.Retired[tip.Name] || all.contested(tip.Name) {
		return out
	}
	out.Marks = e.settled(tip)
	if e.Retention < 0 {
		return out
	}
	// The member's clock and the bucket's must agree that a base is old. One that is far ahead deletes nothing.
	now := e.Now
	if written := tip.Furthest().Modified; written.Before(now) {
		now = written
	}
	out.Delete, out.Keep = e.oldClaims(), e.kept()
	for _, o := range tip.Bases {
		if tip.Checksums[o.Name] == nil && o.Modified.Before(now.Add(-unverifiedAge)) {
			out.Delete = append(out.Delete, o.Name)
		}
	}
	lineage, longest := e.lineage(tip), e.Retention
	for _, t := range lineage[1:] {
		if t != nil {
			longest = max(longest, all.retentionOf(t.Name))
		}
	}
	e.cutLineage(&out, lineage, now.Add(-longest))
	if b := tip.oldBase(now.Add(-e.Retention)); b != nil && longest > e.Retention {
		out.Cuts = append(out.Cuts, Cut{Contents: tip, Index: b.Index})
	}
	return out
}

// settled returns the marks for the ancestors of tip that its newest point does not need.
func (e *Expiry) settled(tip *Contents) (marks []string) {
	all, p := e.Catalog.Claims, PlanNewest(tip)
	if p == nil {
		return nil
	}
	child := p.Root().Timeline.Name
	for _, o := range all.Ancestry(child) {
		if !all.Settled[o.Timeline] {
			parent := e.Catalog.Find(o.Timeline)
			if parent == nil || all.Retired[child] || !all.Continues(child, parent) {
				break
			}
			marks = append(marks, continuedName(parent.Name, child))
		}
		child = o.Timeline
	}
	return marks
}

// oldClaims returns the claims that own has replaced, and those of earlier restores that have stored nothing. If such a
// cluster still has a leader, that claims again.
func (e *Expiry) oldClaims() (names []string) {
	all, own := e.Catalog.Claims, e.Own.Timeline
	cutoff := all.claimedAt(own).Add(-Silence)
	if !e.Shown {
		return nil
	}
	for _, c := range all.List {
		t := e.Catalog.Listed[c.Timeline]
		related := (c.Origin.Timeline == own || all.descends(own, c.Origin.Timeline)) && !all.descends(own, c.Timeline)
		unused := t != nil && t.Furthest() == nil && len(t.Bases) == 0 && !c.Split && related && all.claimedAt(c.Timeline).Before(cutoff)
		if unused || c.Timeline == own && c.compare(e.Own) < 0 {
			names = append(names, c.Name)
		}
	}
	for _, name := range all.Damaged {
		if strings.HasPrefix(name, ClaimsDir+own+"_") && name != e.Own.Name {
			names = append(names, name)
		}
	}
	return names
}

// kept returns the names of the objects that the newest point of own, or of any timeline that is not continued, needs.
func (e *Expiry) kept() map[string]bool {
	names := map[string]bool{}
	for _, p := range e.Needed {
		if name := p.Timeline.Name; name == e.Own.Timeline || !e.Catalog.Claims.descends(e.Own.Timeline, name) {
			for _, o := range p.Objects() {
				names[o.Name] = true
			}
		}
	}
	return names
}

// lineage returns tip and those of its ancestors that are pruned together with it, newest first. It has nil for a settled one that
// has not been listed.
func (e *Expiry) lineage(tip *Contents) []*Contents {
	all, lineage, child := e.Catalog.Claims, []*Contents{tip}, tip.Name
	for _, o := range all.Ancestry(tip.Name) {
		t := e.Catalog.Listed[o.Timeline]
		if all.contested(o.Timeline) || t == nil && !all.Settled[o.Timeline] || t != nil && (!all.Continues(child, t) || all.retentionOf(t.Name) <= 0) {
			break
		}
		lineage, child = append(lineage, t), o.Timeline
	}
	return lineage
}

// oldBase returns the newest usable base that is older than cutoff, or nil.
func (c *Contents) oldBase(cutoff time.Time) *Object {
	return Last(slices.DeleteFunc(c.UsableBases(), func(o *Object) bool { return o.Modified.After(cutoff) || o.At.Time().After(cutoff) }))
}

// cutLineage adds the cuts for what lies before the newest base that is older than cutoff. Timelines go oldest first, because
// a missing one in the middle would look like a fork.
func (e *Expiry) cutLineage(out *Chores, lineage []*Contents, cutoff time.Time) {
	i := slices.IndexFunc(lineage, func(t *Contents) bool { return t != nil && t.oldBase(cutoff) != nil })
	if i < 0 {
		return
	}
	all := e.Catalog.Claims
	for j := len(lineage) - 1; j > i && lineage[j] != nil; j-- {
		t := lineage[j]
		// A timeline that stays, for example because its retention is not known, would become a branch again without its child.
		if j == len(lineage)-1 {
			stranded, known := e.Catalog.stranded(t.Name)
			if !known {
				break
			}
			for _, name := range stranded {
				out.Marks = append(out.Marks, RetiredName(name))
			}
		}
		whole := Cut{Contents: t, Index: math.MaxUint64}
		if !t.keepsAny(out.Keep) {
			whole.After = all.namesOf(t.Name, out.Marks)
		} else if !all.Retired[t.Name] {
			out.Marks = append(out.Marks, RetiredName(t.Name))
		}
		out.Cuts = append(out.Cuts, whole)
	}
	out.Cuts = append(out.Cuts, Cut{Contents: lineage[i], Index: lineage[i].oldBase(cutoff).Index})
}

func (c *Contents) keepsAny(keep map[string]bool) bool {
	for name := range keep {
		if strings.HasPrefix(name, c.Name+"/") {
			return true
		}
	}
	return false
}

// namesOf returns the marks that settle a timeline, also among the new ones, and then its claims. Without the claims, nobody
// would delete the marks.
func (all Claims) namesOf(timeline string, newMarks []string) (names []string) {
	names = slices.Clone(newMarks)
	for _, o := range all.Listed {
		names = append(names, o.Name)
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, ClaimsDir+timeline+"_") || !strings.HasSuffix(name, ContinuedSuffix)
	})
	for _, c := range all.List {
		if c.Timeline == timeline {
			names = append(names, c.Name)
		}
	}
	return names
}

// BaseNames returns the bases that the cut deletes, after their checksums, and the marks that put them in doubt.
func (c Cut) BaseNames(keep map[string]bool) (names []string) {
	for _, o := range c.Checksums {
		if o.Index < c.Index && !keep[o.Name] {
			names = append(names, o.Name+ChecksumSuffix)
		}
	}
	slices.Sort(names)
	for _, o := range c.Bases {
		if o.Index < c.Index && !keep[o.Name] {
			names = append(names, o.Name)
		}
	}
	for _, index := range c.doubts {
		if index < c.Index {
			names = append(names, DoubtName(c.Name, index))
		}
	}
	return names
}
