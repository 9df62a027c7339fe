package timeline

import (
	"cmp"
	"context"
	"strings"

	"github.com/replkv/replkv/archive"
)

// List describes the timelines of an archive. The one with the newest data is last.
func List(ctx context.Context, from archive.Bucket) (out []archive.Timeline, err error) {
	c, err := readCatalog(ctx, &bucket{inner: from}, everything)
	if err != nil {
		return nil, err
	}
	for _, t := range c.timelines {
		t.dropEmpty()
	}
	c.link()
	continued := c.continued()
	for _, t := range c.timelines {
		stretches, base := t.stretches(), last(t.usableBases())
		if base == nil && t.parent != nil {
			base = t.parent.root().base
		}
		d := archive.Timeline{Name: t.name, Parent: t.origin.Timeline, Origin: t.origin.Point, Continued: continued[t], Spans: []archive.Span{},
			Retired: c.claims.retired[t.name], Rivals: c.claims.rivalsOf(t.name),
			Base: base.point(), ClockJumps: t.clockJumps(), Bytes: t.bytes, Encrypted: cmp.Or(base, t.furthest()).key != noKey}
		for _, s := range stretches {
			d.Spans = append(d.Spans, s.span())
		}
		if missing := t.missing(stretches); missing != "" {
			d.Problems = append(d.Problems, missing)
		} else if planNewest(t).doubted() {
			d.Problems = append(d.Problems, errDoubted.Error())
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
