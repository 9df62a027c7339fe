package catalog

import (
	"cmp"
	"slices"

	"github.com/replkv/replkv/archive"
)

// Catalog describes an archive, or a part of it, from bucket listings and owner records. Its
// methods use neither the bucket nor a clock. Restores, pruning and the health check all get their
// restore plans from it.
type Catalog struct {
	Metadata  Metadata
	Listed    map[string]*TimelineObjects // all timelines that were listed, by name
	Timelines []*TimelineObjects          // the listed timelines that have had data, ordered by the time of their newest data
}

// New returns the catalog of the timelines in found. It does not modify found.
func New(meta Metadata, found map[string]*TimelineObjects) *Catalog {
	c := &Catalog{Metadata: meta, Listed: map[string]*TimelineObjects{}}
	for name, t := range found {
		own := *t
		c.Listed[name] = &own
	}
	c.LinkTimelines()
	return c
}

// LinkTimelines sorts c.Timelines, and gives each restored timeline the plan that leads through its
// parent to the point where it branches off. Call it after every change to the set of usable
// objects.
func (c *Catalog) LinkTimelines() {
	c.Timelines = nil
	for _, t := range c.Listed {
		t.ParentPlan = nil
		if t.NewestObject() != nil {
			c.Timelines = append(c.Timelines, t)
		}
	}
	slices.SortFunc(c.Timelines, func(a, b *TimelineObjects) int {
		return cmp.Or(cmp.Compare(a.NewestObject().At, b.NewestObject().At), cmp.Compare(a.Name, b.Name))
	})
	linked := map[*TimelineObjects]bool{}
	var link func(*TimelineObjects)
	link = func(t *TimelineObjects) {
		if parent := c.Listed[t.Origin.Timeline]; !linked[t] && parent != nil && t.Origin.HasBranchPoint() {
			linked[t] = true
			link(parent)
			t.ParentPlan = planBranchPoint(parent, t.Origin)
		}
	}
	for _, t := range c.Listed {
		link(t)
	}
}

// AllowUnverifiedBases lets a restore use base backups without a checksum where it has nothing
// else, because the restore verifies them anyway. If other timelines have data, such a backup alone
// does not make its timeline a branch, because its cluster has never relied on it. Nor does it if it
// lies beyond the point at which a restore has continued its timeline, unless nothing else can be
// restored.
func (c *Catalog) AllowUnverifiedBases() {
	continued := c.ContinuedTimelines()
	if !slices.ContainsFunc(c.Branches(), func(t *TimelineObjects) bool { return PlanNewest(t) != nil }) {
		continued = nil
	}
	for _, t := range c.Listed {
		if len(t.Checksums) == 0 && (len(c.Timelines) == 0 || (len(t.Chunks) > 0 && t.ParentPlan == nil)) {
			t.Checksums = map[string]*Object{}
			for _, o := range t.Bases {
				inherits := func(child *OwnerRecord) bool {
					return child.Origin.Timeline == t.Name && child.Origin.Revision >= o.Revision
				}
				if !continued[t] || slices.ContainsFunc(c.Metadata.Records, inherits) {
					t.Checksums[o.Name] = o
				}
			}
		}
	}
	c.LinkTimelines()
}

// ExcludeObjects keeps restore plans from using the objects with these names.
func (c *Catalog) ExcludeObjects(names map[string]bool) {
	for _, t := range c.Listed {
		t.Unusable = names
	}
	c.LinkTimelines()
}

// Find returns the named timeline, or nil if it has never had a verified base backup or a chunk.
func (c *Catalog) Find(name string) *TimelineObjects {
	if t := c.Listed[name]; t != nil && t.NewestObject() != nil {
		return t
	}
	return nil
}

// Ancestor is a timeline whose history a descendant shares up to the point sharedUpTo, from which
// the next timeline was restored. sharedUpTo is zero for the descendant itself.
type Ancestor struct {
	*TimelineObjects
	sharedUpTo archive.Point
}

// WithAncestors returns t, the timeline that t was restored from, and so on.
func (c *Catalog) WithAncestors(t *TimelineObjects) (out []Ancestor) {
	for limit := (archive.Point{}); t != nil && len(out) < len(c.Timelines); {
		out = append(out, Ancestor{t, limit})
		t, limit = c.Find(t.Origin.Timeline), t.Origin.Point
	}
	return out
}
