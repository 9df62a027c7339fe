package timeline

import (
	"cmp"
	"context"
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
	all, err := readClaims(ctx, b, claims{})
	if err != nil {
		return nil, err
	}
	found := map[string]*contents{}
	err = b.list(ctx, "", "", func(o archive.Object) error {
		name, _, _ := strings.Cut(o.Name, "/")
		if found[name] == nil {
			found[name] = all.contents(name)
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
	return catalogWith(all, found), err
}

func catalogWith(all claims, found map[string]*contents) *catalog {
	timelines := slices.DeleteFunc(slices.Collect(maps.Values(found)), func(c *contents) bool { return c.furthest() == nil })
	slices.SortFunc(timelines, func(a, b *contents) int {
		return cmp.Or(cmp.Compare(a.furthest().at, b.furthest().at), cmp.Compare(a.name, b.name))
	})
	return &catalog{all, timelines}
}

func (c *catalog) find(name string) *contents {
	if i := slices.IndexFunc(c.timelines, func(t *contents) bool { return t.name == name }); i >= 0 {
		return c.timelines[i]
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
	continued := c.continued()
	for _, t := range c.timelines {
		t.dropEmpty()
		o, stretches := c.claims.originOf(t.name), t.stretches()
		d := archive.Timeline{Name: t.name, Parent: o.Timeline, Origin: o.Point, Continued: continued[t], Spans: []archive.Span{},
			Retired: c.claims.retired[t.name], Rivals: c.claims.rivalsOf(t.name),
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
