package timeline

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/replkv/replkv/archive"
)

// catalog is a listing of a whole archive.
type catalog struct {
	claims    claims
	timelines []*contents // those that have had data, the one with the newest data last
}

func readCatalog(ctx context.Context, b *bucket) (*catalog, error) {
	all, err := readClaims(ctx, b)
	if err != nil {
		return nil, err
	}
	found := map[string]*contents{}
	err = b.list(ctx, "", "", func(o archive.Object) error {
		name, _, _ := strings.Cut(o.Name, "/")
		if found[name] == nil {
			found[name] = newContents(name)
		}
		return found[name].add(o)
	})
	for _, c := range found {
		c.sort()
		if len(c.checksums) == 0 { // a base that nobody has read back is better than none, and a restore verifies it
			for _, o := range c.bases {
				c.checksums[o.name] = o
			}
		}
	}
	timelines := slices.DeleteFunc(slices.Collect(maps.Values(found)), func(c *contents) bool { return c.furthest() == nil })
	slices.SortFunc(timelines, func(a, b *contents) int {
		return cmp.Or(cmp.Compare(a.furthest().at, b.furthest().at), cmp.Compare(a.name, b.name))
	})
	return &catalog{all, timelines}, err
}

func (c *catalog) find(name string) *contents {
	if i := slices.IndexFunc(c.timelines, func(t *contents) bool { return t.name == name }); i >= 0 {
		return c.timelines[i]
	}
	return nil
}

// continues reports whether a timeline with this origin has all changes of t.
func (o origin) continues(t *contents) bool {
	furthest := t.furthest()
	return o.Timeline == t.name && (furthest == nil || furthest.revision <= o.Revision)
}

func (c *catalog) continued(t *contents) bool {
	return slices.ContainsFunc(c.timelines, func(child *contents) bool { return c.claims.originOf(child.name).continues(t) })
}

// branch returns the timeline with this name, or the only one that is not continued.
func (c *catalog) branch(name string) (*contents, error) {
	var tips []*contents
	var texts []string
	for _, t := range c.timelines {
		if !c.continued(t) {
			tips, texts = append(tips, t), append(texts, fmt.Sprintf("%s ends with %v", t.name, t.furthest().point()))
		}
	}
	switch {
	case len(tips) == 0:
		return nil, errNoData
	case name != "" && c.find(name) == nil:
		return nil, fmt.Errorf("%w: it has no timeline %q; %s", archive.ErrNoPoint, name, strings.Join(texts, "; "))
	case name != "":
		return c.find(name), nil
	case len(tips) == 1:
		return tips[0], nil
	}
	for _, damaged := range c.claims.damaged {
		texts = append(texts, damaged+" is damaged, and may have connected them")
	}
	return nil, fmt.Errorf("%w, so name the timeline to restore: %s", archive.ErrFork, strings.Join(texts, "; "))
}

var errNoData = fmt.Errorf("%w: it has no data", archive.ErrNoPoint)

// ancestor is a timeline of which a branch contains the part up to limit. limit is zero for the branch itself.
type ancestor struct {
	*contents
	limit archive.Point
}

// lineage returns t and the timelines that it descends from, newest first.
func (c *catalog) lineage(t *contents) (out []ancestor) {
	for limit := (archive.Point{}); t != nil && len(out) < len(c.timelines); {
		out = append(out, ancestor{t, limit})
		o := c.claims.originOf(t.name)
		t, limit = c.find(o.Timeline), o.Point
	}
	return out
}

// List describes the timelines of an archive. The one with the newest data is last.
func List(ctx context.Context, from archive.Bucket) ([]archive.Timeline, error) {
	c, err := readCatalog(ctx, &bucket{inner: from})
	if err != nil {
		return nil, err
	}
	var out []archive.Timeline
	for _, t := range c.timelines {
		o, stretches := c.claims.originOf(t.name), t.stretches()
		d := archive.Timeline{Name: t.name, Parent: o.Timeline, Origin: o.Point, Continued: c.continued(t), Spans: []archive.Span{},
			Base: last(t.usableBases()).point(), ClockJumps: t.clockJumps(), Bytes: t.bytes, Encrypted: cmp.Or(last(t.usableBases()), t.furthest()).key != noKey}
		for _, s := range stretches {
			d.Spans = append(d.Spans, s.span())
		}
		if missing := t.missing(stretches); missing != "" {
			d.Problems = append(d.Problems, missing)
		}
		for _, name := range c.claims.damaged {
			if strings.HasPrefix(name, claimsDir+t.name) {
				d.Problems = append(d.Problems, name+" is damaged")
			}
		}
		out = append(out, d)
	}
	return out, nil
}
