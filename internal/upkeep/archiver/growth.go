package archiver

import (
	"context"
	"slices"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// This file finds the historical timelines that have grown since they were marked. Their markers
// would hide those uploads from a restore.

// extents has what a listing has shown of each timeline.
type extents map[string]catalog.Extent

func (x extents) add(listed archive.Object) {
	if o := catalog.ParseObject(listed); o != nil {
		e := x[o.Timeline]
		e.Add(o)
		x[o.Timeline] = e
	}
}

// skipRest records that the listing skips the remaining chunks of a timeline.
func (x extents) skipRest(timeline string) {
	e := x[timeline]
	e.Partial = true
	x[timeline] = e
}

// findGrown returns the links whose parents have grown. It usually makes no request, except one for
// each timeline whose chunks the listing has skipped.
func (r *reader) findGrown(ctx context.Context, meta catalog.Metadata, seen extents) (grown []catalog.Link, _ error) {
	open := slices.DeleteFunc(meta.Links(seen), func(l catalog.Link) bool { return !l.Extent.Partial && l.Unchanged() })
	answers, err := requestAll(open, func(l catalog.Link) (bool, error) { return r.hasGrown(ctx, meta, l) })
	for i, yes := range answers {
		if yes {
			grown = append(grown, open[i])
		}
	}
	return grown, err
}

func (r *reader) hasGrown(ctx context.Context, meta catalog.Metadata, l catalog.Link) (bool, error) {
	listFrom := func(index uint64) error {
		if !l.Extent.Partial {
			return nil
		}
		return r.list(ctx, l.Parent+catalog.ChunksDir, catalog.ChunkNamePrefix(l.Parent, index), func(o archive.Object) error {
			l.Extent.Add(catalog.ParseObject(o))
			return nil
		})
	}
	if l.End != 0 {
		if err := listFrom(l.End); err != nil || l.Unchanged() {
			return false, err
		}
	}
	meta, err := r.loadRecords(ctx, meta, l.Child)
	if err != nil {
		return false, err
	}
	origin := meta.OriginOf(l.Child)
	if err := listFrom(l.FirstUnseen(origin)); err != nil {
		return false, err
	}
	return l.HasGrown(origin), nil
}

// reveal returns a copy of meta in which the parents of these links are current. A catalog then
// treats each of them like any other timeline that its child has not continued.
func (r *reader) reveal(ctx context.Context, meta catalog.Metadata, grown []catalog.Link) (catalog.Metadata, error) {
	if len(grown) == 0 {
		return meta, nil
	}
	var names []string
	for _, l := range grown {
		names = append(names, l.Parent, l.Child)
	}
	slices.Sort(names)
	return r.loadRecords(ctx, meta.WithoutMarkers(grown), slices.Compact(names)...)
}
