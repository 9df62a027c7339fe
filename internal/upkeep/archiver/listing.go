package archiver

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// This file lists a whole archive for a restore. It cannot find the timelines by their owner
// records alone, because those records may have been lost.

// listingScope says which timelines of an archive are read into a catalog.
type listingScope int

const (
	newestOnly listingScope = iota // only what is needed to restore the newest data of the current timelines
	wholeArchive
	extentsOnly // for listBucket: like newestOnly, but it keeps no objects
)

// bucketListing has the objects of an archive, grouped by their top-level directory.
type bucketListing struct {
	objects       map[string][]archive.Object
	extents       extents // also of the objects that are left out of objects; empty for wholeArchive
	skippedChunks bool    // the chunks of some timelines were not listed
}

// minChunksToSkip is how many chunks of a timeline a listing reads before it skips the rest. Fewer
// are cheaper to list than to skip with a new request.
const minChunksToSkip = 16

// minObjectsBetweenSkips is nearly a page of a listing. Skipping more often would cost a request
// for each timeline, where one page holds many of them.
const minObjectsBetweenSkips = 900

// listBucket lists the whole bucket. Unless d is wholeArchive, it skips the chunks of long
// timelines, once the server has shown that it lists in sorted order.
func (r *reader) listBucket(ctx context.Context, d listingScope) (l bucketListing, err error) {
	l.objects = map[string][]archive.Object{}
	l.extents = extents{}
	begun := map[string]bool{}
	previous := ""
	listed := 0
	nextSkip := sortedListingThreshold
	sorted := true
	for after, more := "", true; more && err == nil; {
		chunks := 0
		more = false
		err = r.list(ctx, "", after, func(o archive.Object) error {
			sorted = sorted && o.Name > previous
			previous = o.Name
			listed++
			dir, _, _ := strings.Cut(o.Name, "/")
			chunks++
			if !strings.HasPrefix(o.Name, dir+catalog.ChunksDir) || !begun[dir] {
				chunks = 0
			}
			begun[dir] = true
			listedAgain := l.skippedChunks && chunks > minChunksToSkip // by reader.catalog, if it is needed
			if dir+"/" != livenessDir && !listedAgain && d != extentsOnly {
				l.objects[dir] = append(l.objects[dir], o)
			}
			if d != wholeArchive {
				l.extents.add(o)
			}
			if d != wholeArchive && sorted && listed > nextSkip && chunks > minChunksToSkip {
				// "z" sorts after all chunks, whose names continue with digits.
				after = dir + catalog.ChunksDir + "z"
				more = true
				l.skippedChunks = true
				l.extents.skipRest(dir)
				previous = after
				nextSkip = listed + minObjectsBetweenSkips
				return errStopListing
			}
			return nil
		})
	}
	return l, err
}

// catalog lists the archive, and returns the catalog from which a restore is planned.
func (r *reader) catalog(ctx context.Context, d listingScope) (*catalog.Catalog, error) {
	l, err := r.listBucket(ctx, d)
	meta := catalog.ParseMetadata(l.objects[strings.TrimSuffix(catalog.MetadataDir, "/")])
	if err == nil && l.skippedChunks {
		// List the owner records separately, so that finding their timelines does not depend on the
		// server's order.
		meta, err = r.listMetadata(ctx)
	}
	if err != nil {
		return nil, err
	}
	meta = meta.WithData(func(name string) bool { return slices.ContainsFunc(l.objects[name], isBaseOrChunk) })
	grown, err := r.findGrown(ctx, meta, l.extents)
	if err == nil {
		meta, err = r.reveal(ctx, meta, grown)
	}
	if err != nil {
		return nil, err
	}
	wanted := func(name string) bool { return d == wholeArchive || !meta.Historical[name] }
	if meta, err = r.loadRecords(ctx, meta, meta.TimelinesWhere(wanted)...); err != nil {
		return nil, err
	}
	if meta, err = r.loadRecords(ctx, meta, meta.UnlinkedTimelines()...); err != nil {
		return nil, err
	}
	listed := map[string]*catalog.TimelineObjects{}
	if l.skippedChunks {
		if err := r.listTimelines(ctx, meta, meta.CurrentTimelines(), listed); err != nil {
			return nil, err
		}
	}
	list := r.reusingLister(ctx, listed)
	found, from := map[string]*catalog.TimelineObjects{}, map[string]uint64{}
	get := func(meta catalog.Metadata, name string, latestBase uint64) (*catalog.TimelineObjects, error) {
		switch t := found[name]; {
		case t != nil && (!l.skippedChunks || t.BaseUpTo(min(latestBase, from[name])) == t.BaseUpTo(from[name])):
			return t, nil
		case l.skippedChunks:
			from[name] = latestBase
			return list(meta, name, latestBase)
		}
		t := meta.NewTimelineObjects(name)
		for _, o := range l.objects[name] {
			t.Add(o)
		}
		t.Sort()
		return t, nil
	}
	names := slices.Sorted(maps.Keys(l.objects))
	if l.skippedChunks {
		names = append(names, meta.CurrentTimelines()...)
	}
	for _, name := range names {
		if wanted(name) && found[name] == nil && name+"/" != catalog.MetadataDir && (!l.skippedChunks || meta.HasRecord(name) || slices.ContainsFunc(l.objects[name], isBaseOrChunk)) {
			if meta, err = r.listWithAncestors(ctx, meta, name, get, found); err != nil {
				return nil, err
			}
		}
	}
	c := catalog.New(meta, found)
	c.AllowUnverifiedBases()
	return c, nil
}

func isBaseOrChunk(o archive.Object) bool { return catalog.ParseObject(o) != nil }

// readCatalog lists an archive and returns its catalog.
func readCatalog(ctx context.Context, b *bucket, d listingScope) (*catalog.Catalog, error) {
	return (&reader{bucket: b}).catalog(ctx, d)
}
