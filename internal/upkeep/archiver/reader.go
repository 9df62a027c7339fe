package archiver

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
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// This file lists the objects and downloads the owner records from which a catalog is built.

// RecordCache holds downloaded owner records by their object names. An owner record never changes.
type RecordCache map[string]*catalog.OwnerRecord

// reader lists an archive and downloads its owner records. It is safe for concurrent use.
type reader struct {
	*bucket
	latest  atomic.Pointer[catalog.Metadata] // the latest result of listMetadata, which rarely changes
	hasBase sync.Map                         // the names of restored timelines that are known to have a base backup of their own
	isLong  sync.Map                         // those of them that have too many objects for listWhole

	mu          sync.Mutex
	recordCache RecordCache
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
// not historical, and those that stand in for missing markers.
func (r *reader) readMetadata(ctx context.Context) (catalog.Metadata, error) {
	meta, err := r.listMetadata(ctx)
	if err != nil {
		return meta, err
	}
	r.mu.Lock()
	maps.DeleteFunc(r.recordCache, func(name string, _ *catalog.OwnerRecord) bool { return !meta.HasObject(name) })
	r.mu.Unlock()
	if meta, err = r.loadRecords(ctx, meta, meta.CurrentTimelines()...); err != nil {
		return meta, err
	}
	return r.loadRecords(ctx, meta, meta.UnlinkedTimelines()...)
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
		record  *catalog.OwnerRecord
		damaged bool
	}
	results, err := requestAll(files, func(o archive.Object) (result, error) {
		record, err := r.loadRecord(ctx, o.Name)
		damaged := errors.Is(err, errDamagedRecord)
		if damaged || errors.Is(err, fs.ErrNotExist) { // a record that was deleted since the listing is skipped
			err = nil
		}
		return result{record, damaged}, err
	})
	if err != nil {
		return meta, err
	}
	var list []*catalog.OwnerRecord
	var damaged []string
	for i, got := range results {
		if got.damaged {
			damaged = append(damaged, files[i].Name)
		} else if got.record != nil {
			list = append(list, got.record)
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
		r.recordCache = RecordCache{}
	}
	r.recordCache[name] = c
	return c, nil
}

// listTimeline lists all base backups of a timeline, and its recent chunks. It omits the chunks
// that end before the log index from, and those covered by the newest base backup whose index is at
// most latestBase.
func (r *reader) listTimeline(ctx context.Context, meta catalog.Metadata, timeline string, from, latestBase uint64) (*catalog.TimelineObjects, error) {
	if from == 0 && meta.OriginOf(timeline).HasBranchPoint() {
		if t, err := r.listWhole(ctx, meta.NewTimelineObjects(timeline), latestBase); t != nil || err != nil {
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

// listWhole is like listTimeline with a from of 0, but fills t with a single listing. It returns nil
// if the timeline has a base backup and many chunks, because most of those need not be listed.
func (r *reader) listWhole(ctx context.Context, t *catalog.TimelineObjects, latestBase uint64) (*catalog.TimelineObjects, error) {
	_, long := r.isLong.Load(t.Name)
	if long {
		return nil, nil
	}
	err := r.list(ctx, t.Name+"/", "", func(o archive.Object) error {
		t.Add(o)
		if long = len(t.Checksums) > 0 && len(t.Chunks) > minChunksToSkip; long {
			return errStopListing
		}
		return nil
	})
	if len(t.Checksums) > 0 {
		r.hasBase.Store(t.Name, true)
	}
	if long {
		r.isLong.Store(t.Name, true)
		return nil, err
	}
	t.Sort()
	t.ExcludeEmpty()
	if b := t.BaseUpTo(latestBase); b != nil {
		t.Chunks = slices.DeleteFunc(t.Chunks, func(o *catalog.Object) bool { return o.Index <= b.Index })
	}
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
	listed := map[string]*catalog.TimelineObjects{}
	if err := r.listTimelines(ctx, meta, r.likelyStages(meta, timeline), listed); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	get := r.reusingLister(ctx, listed)
	found := map[string]*catalog.TimelineObjects{}
	meta, err := r.listWithAncestors(ctx, meta, timeline, func(meta catalog.Metadata, name string, latestBase uint64) (*catalog.TimelineObjects, error) {
		t, err := get(meta, name, latestBase)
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
