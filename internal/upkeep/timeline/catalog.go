package timeline

import (
	"cmp"
	"slices"

	"github.com/replkv/replkv/archive"
)

// catalog is what listings and claims say about an archive, or a part of it. Its methods do not touch the bucket or
// a clock. A restore, pruning and the verdict all take their plans from it.
type catalog struct {
	claims    claims
	listed    map[string]*contents // by name
	timelines []*contents          // those of listed that have had data, the one with the newest data last
}

// catalogWith does not change found.
func catalogWith(all claims, found map[string]*contents) *catalog {
	c := &catalog{claims: all, listed: map[string]*contents{}}
	for name, t := range found {
		own := *t
		c.listed[name] = &own
	}
	c.link()
	return c
}

// link plans the way to each joint, and orders the timelines. It must follow every change of what is usable.
func (c *catalog) link() {
	c.timelines = nil
	for _, t := range c.listed {
		if t.parent = nil; t.furthest() != nil {
			c.timelines = append(c.timelines, t)
		}
	}
	slices.SortFunc(c.timelines, func(a, b *contents) int {
		return cmp.Or(cmp.Compare(a.furthest().at, b.furthest().at), cmp.Compare(a.name, b.name))
	})
	linked := map[*contents]bool{}
	var link func(*contents)
	link = func(t *contents) {
		if parent := c.listed[t.origin.Timeline]; !linked[t] && parent != nil && t.origin.joins() {
			linked[t] = true
			link(parent)
			t.parent = planOrigin(parent, t.origin)
		}
	}
	for _, t := range c.listed {
		link(t)
	}
}

// trustUnverified lets a restore use bases without a checksum where it has nothing else, because it verifies them anyway. Such
// a base alone makes no branch beside others: its cluster has never counted on it.
func (c *catalog) trustUnverified() {
	for _, t := range c.listed {
		if len(t.checksums) == 0 && (len(c.timelines) == 0 || len(t.chunks) > 0 && t.parent == nil) {
			t.checksums = map[string]*object{}
			for _, o := range t.bases {
				t.checksums[o.name] = o
			}
		}
	}
	c.link()
}

// avoid keeps plans from using the objects with these names.
func (c *catalog) avoid(names map[string]bool) {
	for _, t := range c.listed {
		t.unusable = names
	}
	c.link()
}

// find returns nil unless the timeline has had data.
func (c *catalog) find(name string) *contents {
	if t := c.listed[name]; t != nil && t.furthest() != nil {
		return t
	}
	return nil
}

// ancestor is a timeline of which a branch contains the part up to limit. limit is zero for the branch itself.
type ancestor struct {
	*contents
	limit archive.Point
}

// lineage returns t and the timelines that it descends from, newest first.
func (c *catalog) lineage(t *contents) (out []ancestor) {
	for limit := (archive.Point{}); t != nil && len(out) < len(c.timelines); {
		out = append(out, ancestor{t, limit})
		t, limit = c.find(t.origin.Timeline), t.origin.Point
	}
	return out
}
