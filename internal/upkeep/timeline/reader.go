package timeline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
)

// This file lists the objects and downloads the owner records from which a catalog is built.

// reader lists an archive and downloads its owner records. It is safe for concurrent use.
type reader struct {
	*bucket
	latest  atomic.Pointer[catalog.Metadata] // the latest result of listMetadata, which rarely changes
	hasBase sync.Map                         // the names of restored timelines that are known to have a base backup of their own

	mu          sync.Mutex
	recordCache map[string]*catalog.OwnerRecord // by object name; an owner record never changes
}

// listMetadata lists the owner records and markers, without downloading any. If the whole bucket is
// missing, the error matches fs.ErrNotExist.
func (r *reader) listMetadata(ctx context.Context) (catalog.Metadata, error) {
	before := r.latest.Load()
	if before == nil {
		before = new(catalog.ParseMetadata(nil))
	}
	listed := make([]archive.Object, 0, len(before.Listed)+1)
	err := r.list(ctx, catalog.MetadataDir, "", func(o archive.Object) error {
		listed = append(listed, o)
		return nil
	})
	catalog.SortByName(listed)
	if slices.Equal(listed, before.Listed) {
		return *before, err
	}
	meta := catalog.ParseMetadata(listed)
	r.latest.Store(&meta)
	return meta, err
}

// readMetadata is like listMetadata, but also downloads the owner records of all timelines that are
// not historical.
func (r *reader) readMetadata(ctx context.Context) (catalog.Metadata, error) {
	meta, err := r.listMetadata(ctx)
	if err != nil {
		return meta, err
	}
	r.mu.Lock()
	maps.DeleteFunc(r.recordCache, func(name string, _ *catalog.OwnerRecord) bool { return !meta.HasObject(name) })
	r.mu.Unlock()
	return r.loadRecords(ctx, meta, meta.CurrentTimelines()...)
}

// loadRecords downloads the owner records of further timelines, and returns a copy of meta that
// includes them.
func (r *reader) loadRecords(ctx context.Context, meta catalog.Metadata, timelines ...string) (catalog.Metadata, error) {
	timelines = slices.DeleteFunc(slices.Clone(timelines), func(name string) bool { return meta.Loaded[name] || !meta.HasRecord(name) })
	if len(timelines) == 0 {
		return meta, nil
	}
	var files []archive.Object
	for _, name := range timelines {
		files = append(files, meta.RecordObjects[name]...)
	}
	type result struct {
		loadRecord *catalog.OwnerRecord
		err        error
	}
	var list []*catalog.OwnerRecord
	var damaged []string
	for some := range slices.Chunk(files, prefetchObjects) {
		for i, got := range wait.All(some, func(o archive.Object) (got result) {
			got.loadRecord, got.err = r.loadRecord(ctx, o.Name)
			return got
		}) {
			switch {
			case got.err == nil:
				list = append(list, got.loadRecord)
			case errors.Is(got.err, errDamagedRecord):
				damaged = append(damaged, some[i].Name)
			case !errors.Is(got.err, fs.ErrNotExist): // a record that was deleted since the listing is skipped
				return meta, got.err
			}
		}
	}
	return meta.WithRecords(timelines, list, damaged), nil
}

var errDamagedRecord = errors.New("the claim is damaged")

func (r *reader) loadRecord(ctx context.Context, name string) (*catalog.OwnerRecord, error) {
	r.mu.Lock()
	c := r.recordCache[name]
	r.mu.Unlock()
	if c != nil {
		return c, nil
	}
	d := r.get(ctx, name)
	defer d.close()
	content, err := io.ReadAll(io.LimitReader(d, catalog.MaxOwnerRecordBytes))
	c = (&catalog.OwnerRecord{Name: name})
	switch {
	case err != nil:
		return nil, err
	case json.Unmarshal(content, c) != nil || c.NameFor(content) != name:
		return nil, errDamagedRecord
	case c.Version > catalog.BranchPointLayout:
		return nil, fmt.Errorf("%w: %s has version %d, but this release supports %d", kv.ErrFormatTooNew, name, c.Version, catalog.BranchPointLayout)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.recordCache == nil {
		r.recordCache = map[string]*catalog.OwnerRecord{}
	}
	r.recordCache[name] = c
	return c, nil
}

// listTimeline lists all base backups of a timeline, and its recent chunks. It omits the chunks
// that end before the log index from, and those covered by the newest base backup whose index is at
// most latestBase.
func (r *reader) listTimeline(ctx context.Context, meta catalog.Metadata, timeline string, from, latestBase uint64) (*catalog.TimelineObjects, error) {
	if from == 0 && meta.OriginOf(timeline).HasBranchPoint() {
		if t, err := r.listIfNoBase(ctx, meta.NewTimelineObjects(timeline)); t != nil || err != nil {
			return t, err
		}
	}
	t := meta.NewTimelineObjects(timeline)
	if err := r.list(ctx, timeline+catalog.BasesDir, "", t.Add); err != nil {
		return nil, err
	}
	t.Sort()
	t.ExcludeEmpty()
	if b := t.BaseUpTo(latestBase); b != nil {
		from = max(from, b.Index+1)
	}
	err := r.list(ctx, timeline+catalog.ChunksDir, catalog.ChunkNamePrefix(timeline, from), t.Add)
	t.Sort()
	t.ExcludeEmpty()
	return t, err
}

// listIfNoBase fills t with a single listing of the whole timeline. It returns nil if the timeline
// has a base backup, because most of its chunks then need not be listed.
func (r *reader) listIfNoBase(ctx context.Context, t *catalog.TimelineObjects) (*catalog.TimelineObjects, error) {
	if _, based := r.hasBase.Load(t.Name); based {
		return nil, nil
	}
	err := r.list(ctx, t.Name+"/", "", func(o archive.Object) error {
		t.Add(o)
		if len(t.Checksums) > 0 {
			return errStopListing
		}
		return nil
	})
	if len(t.Checksums) > 0 {
		r.hasBase.Store(t.Name, true)
		return nil, err
	}
	t.Sort()
	t.ExcludeEmpty()
	return t, err
}

// timelineLister returns the objects of a timeline: at least those that reader.listTimeline returns
// with a from of 0.
type timelineLister func(meta catalog.Metadata, timeline string, latestBase uint64) (*catalog.TimelineObjects, error)

// listWithAncestors adds a timeline's objects to found, and those of the ancestors that are needed
// to restore its newest data.
func (r *reader) listWithAncestors(ctx context.Context, meta catalog.Metadata, timeline string, get timelineLister, found map[string]*catalog.TimelineObjects) (_ catalog.Metadata, err error) {
	passed := map[string]bool{}
	for latestBase := uint64(catalog.AnyIndex); !passed[timeline]; {
		if meta, err = r.loadRecords(ctx, meta, timeline); err != nil {
			return meta, err
		}
		t, err := get(meta, timeline, latestBase)
		if err != nil {
			return meta, err
		}
		found[timeline], passed[timeline] = t, true
		if t.Origin.HasBranchPoint() && t.BaseUpTo(latestBase) == nil {
			timeline, latestBase = t.Origin.Timeline, t.Origin.BranchPoint.MaxBaseIndex()
		}
	}
	return meta, nil
}

// catalogFor returns a catalog that has just the objects needed to restore the newest data of one
// timeline.
func (r *reader) catalogFor(ctx context.Context, meta catalog.Metadata, timeline string) (*catalog.Catalog, error) {
	found := map[string]*catalog.TimelineObjects{}
	meta, err := r.listWithAncestors(ctx, meta, timeline, func(meta catalog.Metadata, name string, latestBase uint64) (*catalog.TimelineObjects, error) {
		t, err := r.listTimeline(ctx, meta, name, 0, latestBase)
		if errors.Is(err, fs.ErrNotExist) {
			return meta.NewTimelineObjects(name), nil
		}
		return t, err
	}, found)
	return catalog.New(meta, found), err
}

// hasData reports whether a timeline has a base backup or a chunk.
func (r *reader) hasData(ctx context.Context, timeline string) (found bool, err error) {
	err = r.list(ctx, timeline+"/", "", func(o archive.Object) error {
		if found = catalog.ParseObject(o) != nil; found {
			return errStopListing
		}
		return nil
	})
	return found, err
}
