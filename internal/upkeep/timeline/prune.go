package timeline

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

const (
	maxPruneInterval = time.Hour
	// sortedListingThreshold is how many names must arrive in sorted order before the server is
	// assumed to sort its listings.
	sortedListingThreshold = 100
)

// shorterRetentionDelay is how long a member must have led before it applies a shorter retention
// than the recorded one. If the member runs on a copy of a disk, the original cluster has noticed
// the copy by then.
const shorterRetentionDelay = 5 * time.Minute

// retention returns how long old backups of the leader's timeline are kept, given the retention in
// its owner record.
func (w *writer) retention(recorded time.Duration) time.Duration {
	own := w.cfg.Archive.Retention
	if own > 0 && (recorded < 0 || recorded > own) && time.Since(w.began) < shorterRetentionDelay {
		return recorded
	}
	return own
}

func (w *writer) startPruning(ctx context.Context) {
	interval, own := maxPruneInterval, w.record
	if retention := w.cfg.Archive.Retention; retention > 0 {
		interval = min(interval, retention/4)
	}
	done, retention := make(chan struct{}), w.retention(own.Retention)
	w.pruneDone, w.pruneAt = done, time.Now().Add(interval)
	w.jobs.Go(func() {
		defer func() {
			close(done)
			if w.stopping.Load() {
				w.wakeUp()
			}
		}()
		w.report(ctx, pruneTask, prune(ctx, w.reader, own, retention))
	})
}

// prune applies the retention to the archive once, for the leader whose owner record is own.
func prune(ctx context.Context, r *reader, own *catalog.OwnerRecord, retention time.Duration) error {
	e, err := readPruneInput(ctx, r, own, retention)
	if err != nil {
		return err
	}
	actions := e.Actions()
	for _, name := range actions.Markers {
		if err := r.putBytes(ctx, name, catalog.MarkerContent); err != nil {
			return err
		}
	}
	if err := r.deleteAll(ctx, actions.Delete); err != nil {
		return err
	}
	for _, c := range actions.Truncations {
		chunks, err := chunksUpTo(ctx, r.bucket, c.Name, c.Index)
		if err == nil {
			// Delete the base backups first, so that the archive never offers a point whose chunks
			// are missing.
			err = r.deleteAll(ctx, slices.Concat(c.BaseNames(actions.Keep), slices.DeleteFunc(chunks, func(name string) bool { return actions.Keep[name] }), c.DeleteLast))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readPruneInput lists what catalog.PruneInput needs. Of the historical timelines, it lists only
// those that may be old enough to be deleted.
func readPruneInput(ctx context.Context, r *reader, own *catalog.OwnerRecord, retention time.Duration) (*catalog.PruneInput, error) {
	e, found := &catalog.PruneInput{OwnRecord: own, Retention: retention, Now: time.Now()}, map[string]*catalog.TimelineObjects{}
	meta, err := r.readMetadata(ctx)
	if err != nil {
		return nil, err
	}
	e.OwnRecordListed, meta = meta.IncludesRecord(own), meta.WithOwnRecord(own)
	// get reuses a timeline's listing, unless a child's branch point needs an older base backup
	// than that listing covers.
	get := func(meta catalog.Metadata, name string, latestBase uint64) (t *catalog.TimelineObjects, err error) {
		if t = found[name]; t == nil {
			t, err = r.listTimeline(ctx, meta, name, 0, catalog.AnyIndex)
			found[name] = t
		}
		if err == nil && t.BaseUpTo(latestBase) != t.BaseUpTo(catalog.AnyIndex) {
			return r.listTimeline(ctx, meta, name, 0, latestBase)
		}
		return t, err
	}
	for _, name := range append(meta.TimelinesWhere(func(name string) bool { return !meta.Historical[name] && name != own.Timeline }), own.Timeline) {
		ancestors := map[string]*catalog.TimelineObjects{}
		if meta, err = r.listWithAncestors(ctx, meta, name, get, ancestors); err != nil {
			return nil, err
		}
		if c := catalog.New(meta, ancestors); c.Find(name) != nil {
			if p := catalog.PlanNewest(c.Find(name)); p != nil {
				e.NeededPlans = append(e.NeededPlans, p)
			}
		}
	}
	for ancestry, i := meta.Ancestry(own.Timeline), 1; retention >= 0 && i <= len(ancestry); i++ {
		o := ancestry[len(ancestry)-i]
		if meta, err = r.loadRecords(ctx, meta, o.Timeline); err != nil {
			return nil, err
		}
		if longer := meta.Ancestry(own.Timeline); len(longer) > len(ancestry) { // the owner record that was just loaded has revealed older ancestors
			ancestry, i = longer, 0
			continue
		}
		t, err := get(meta, o.Timeline, catalog.AnyIndex)
		if err != nil {
			return nil, err
		}
		if end := t.NewestObject(); end != nil && end.Modified.After(e.Now.Add(-retention)) {
			break
		}
	}
	e.Catalog = catalog.New(meta, found)
	return e, nil
}

func (b *bucket) deleteAll(ctx context.Context, names []string) error {
	for _, name := range names {
		if err := b.delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// chunksUpTo returns the names of the chunks that end at or before index, oldest first. It ends the
// listing early once the server has shown that it lists in sorted order.
func chunksUpTo(ctx context.Context, b *bucket, timeline string, index uint64) (names []string, err error) {
	before, later := "", 0
	err = b.list(ctx, timeline+catalog.ChunksDir, "", func(listed archive.Object) error {
		if listed.Name < before {
			later = math.MinInt
		}
		before = listed.Name
		switch o := catalog.ParseObject(listed); {
		case o != nil && o.Index <= index:
			names = append(names, o.Name)
		case later == sortedListingThreshold:
			return errStopListing
		default:
			later++
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}
