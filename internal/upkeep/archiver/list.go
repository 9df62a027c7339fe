package archiver

import (
	"cmp"
	"context"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// List describes the timelines of an archive. The one with the newest data is last.
func List(ctx context.Context, from archive.Bucket) (out []archive.Timeline, err error) {
	c, err := readCatalog(ctx, &bucket{inner: from}, wholeArchive)
	if err != nil {
		return nil, err
	}
	for _, t := range c.Timelines {
		t.ExcludeEmpty()
	}
	c.LinkTimelines()
	continued := c.ContinuedTimelines()
	for _, t := range c.Timelines {
		ranges, base := t.RestorableRanges(), catalog.Last(t.UsableBases())
		if base == nil && t.ParentPlan != nil {
			base = t.ParentPlan.FirstStage().Base
		}
		d := archive.Timeline{Name: t.Name, Parent: t.Origin.Timeline, Origin: t.Origin.Point, Continued: continued[t], Spans: []archive.Span{},
			Retired: c.Metadata.Retired[t.Name], Rivals: c.Metadata.ConcurrentWritersOf(t.Name),
			Base: base.Point(), ClockJumps: t.ClockJumps(), Bytes: t.Bytes, Encrypted: cmp.Or(base, t.NewestObject()).Key != catalog.Unencrypted}
		for _, s := range ranges {
			d.Spans = append(d.Spans, s.Span())
		}
		if missing := t.DescribeMissing(ranges); missing != "" {
			d.Problems = append(d.Problems, missing)
		} else if catalog.PlanNewest(t).HasSuspectBase() {
			d.Problems = append(d.Problems, catalog.ErrSuspectBase.Error())
		}
		for _, name := range c.Metadata.Damaged {
			if strings.HasPrefix(name, catalog.MetadataDir+t.Name) {
				d.Problems = append(d.Problems, name+" is damaged")
			}
		}
		out = append(out, d)
	}
	return out, nil
}
