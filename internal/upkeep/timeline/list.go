package timeline

import (
	"cmp"
	"context"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// List describes the timelines of an archive. The one with the newest data is last.
func List(ctx context.Context, from archive.Bucket) (out []archive.Timeline, err error) {
	c, err := readCatalog(ctx, &bucket{inner: from}, everything)
	if err != nil {
		return nil, err
	}
	for _, t := range c.Timelines {
		t.DropEmpty()
	}
	c.Link()
	continued := c.Continued()
	for _, t := range c.Timelines {
		stretches, base := t.Stretches(), catalog.Last(t.UsableBases())
		if base == nil && t.Parent != nil {
			base = t.Parent.Root().Base
		}
		d := archive.Timeline{Name: t.Name, Parent: t.Origin.Timeline, Origin: t.Origin.Point, Continued: continued[t], Spans: []archive.Span{},
			Retired: c.Claims.Retired[t.Name], Rivals: c.Claims.RivalsOf(t.Name),
			Base: base.Point(), ClockJumps: t.ClockJumps(), Bytes: t.Bytes, Encrypted: cmp.Or(base, t.Furthest()).Key != catalog.NoKey}
		for _, s := range stretches {
			d.Spans = append(d.Spans, s.Span())
		}
		if missing := t.Missing(stretches); missing != "" {
			d.Problems = append(d.Problems, missing)
		} else if catalog.PlanNewest(t).Doubted() {
			d.Problems = append(d.Problems, catalog.ErrDoubted.Error())
		}
		for _, name := range c.Claims.Damaged {
			if strings.HasPrefix(name, catalog.ClaimsDir+t.Name) {
				d.Problems = append(d.Problems, name+" is damaged")
			}
		}
		out = append(out, d)
	}
	return out, nil
}
