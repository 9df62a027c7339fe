package catalog

import (
	"cmp"
	"slices"

	"github.com/replkv/replkv/archive"
)

// Catalog is what listings and claims say about an archive, or a part of it. Its methods do not touch the bucket or
// a clock. A restore, pruning and the verdict all take their plans from it.
type Catalog struct {
	Claims    Claims
	Listed    map[string]*Contents // by name
	Timelines []*Contents          // those of listed that have had data, the one with the newest data last
}

// New does not change found.
func New(all Claims, found map[string]*Contents) *Catalog {
	c := &Catalog{Claims: all, Listed: map[string]*Contents{}}
	for name, t := range found {
		own := *t
		c.Listed[name] = &own
	}
	c.Link()
	return c
}

// Link plans the way to each joint, and orders the timelines. It must follow every change of what is usable.
func (c *Catalog) Link() {
	c.Timelines = nil
	for _, t := range c.Listed {
		if t.Parent = nil; t.Furthest() != nil {
			c.Timelines = append(c.Timelines, t)
		}
	}
	slices.SortFunc(c.Timelines, func(a, b *Contents) int {
		return cmp.Or(cmp.Compare(a.Furthest().At, b.Furthest().At), cmp.Compare(a.Name, b.Name))
	})
	linked := map[*Contents]bool{}
	var link func(*Contents)
	link = func(t *Contents) {
		if parent := c.Listed[t.Origin.Timeline]; !linked[t] && parent != nil && t.Origin.Joins() {
			linked[t] = true
			link(parent)
			t.Parent = planOrigin(parent, t.Origin)
		}
	}
	for _, t := range c.Listed {
		link(t)
	}
}

// TrustUnverified lets a restore use bases without a checksum where it has nothing else, because it verifies them anyway. Such
// a base alone makes no branch beside others: its cluster has never counted on it.
func (c *Catalog) TrustUnverified() {
	for _, t := range c.Listed {
		if len(t.Checksums) == 0 && (len(c.Timelines) == 0 || len(t.Chunks) > 0 && t.Parent == nil) {
			t.Checksums = map[string]*Object{}
			for _, o := range t.Bases {
				t.Checksums[o.Name] = o
			}
		}
	}
	c.Link()
}

// Avoid keeps plans from using the objects with these names.
func (c *Catalog) Avoid(names map[string]bool) {
	for _, t := range c.Listed {
		t.Unusable = names
	}
	c.Link()
}

// Find returns nil unless the timeline has had data.
func (c *Catalog) Find(name string) *Contents {
	if t := c.Listed[name]; t != nil && t.Furthest() != nil {
		return t
	}
	return nil
}

// Ancestor is a timeline of which a branch contains the part up to limit. limit is zero for the branch itself.
type Ancestor struct {
	*Contents
	limit archive.Point
}

// Lineage returns t and the timelines that it descends from, newest first.
func (c *Catalog) Lineage(t *Contents) (out []Ancestor) {
	for limit := (archive.Point{}); t != nil && len(out) < len(c.Timelines); {
		out = append(out, Ancestor{t, limit})
		t, limit = c.Find(t.Origin.Timeline), t.Origin.Point
	}
	return out
}
