package archiver

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

const (
	maxPruneInterval = time.Hour
	// ancestorsPerBatch is how many ancestors pruning lists at once. It exceeds
	// catalog.MaxBranchPoints, so a batch has a base backup that replaces the oldest of them.
	ancestorsPerBatch = 16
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
//
// It first deals with one batch of the oldest ancestors, so that a short run gets to delete
// something however large the archive is. It then examines the others.
func prune(ctx context.Context, r *reader, own *catalog.OwnerRecord, retention time.Duration) error {
	more, err := pruneOldest(ctx, r, own, retention, false)
	if err == nil && more {
		_, err = pruneOldest(ctx, r, own, retention, true)
	}
	return err
}

// pruneOldest examines the first batch of ancestors or all batches, and then prunes. more is true
// if further ancestors may be old enough to be deleted.
func pruneOldest(ctx context.Context, r *reader, own *catalog.OwnerRecord, retention time.Duration, all bool) (more bool, err error) {
	meta, err := r.readMetadata(ctx)
	if err != nil {
		return false, err
	}
	s := &pruneScan{
		reader: r,
		input:  catalog.PruneInput{OwnRecord: own, OwnRecordListed: meta.IncludesRecord(own), Retention: retention, Now: time.Now()},
		meta:   meta.WithOwnRecord(own),
		found:  map[string]*catalog.TimelineObjects{},
	}
	more, err = s.listBatch(ctx)
	for err == nil && more && all {
		more, err = s.listBatch(ctx)
	}
	if err == nil {
		err = s.planCurrent(ctx)
	}
	if err != nil {
		return false, err
	}
	s.input.Catalog = catalog.New(s.meta, s.found)
	return more, r.applyPruning(ctx, s.input.Actions())
}

// pruneScan lists what a catalog.PruneInput needs.
type pruneScan struct {
	reader *reader
	input  catalog.PruneInput
	meta   catalog.Metadata
	found  map[string]*catalog.TimelineObjects
}

// current returns the leader's own timeline, and the others that are not historical.
func (s *pruneScan) current() []string {
	own := s.input.OwnRecord.Timeline
	return append(slices.DeleteFunc(s.meta.CurrentTimelines(), func(name string) bool { return name == own }), own)
}

// oldestUnlisted returns up to n ancestors that have yet to be listed, oldest first.
func (s *pruneScan) oldestUnlisted(n int) (names []string) {
	if s.input.Retention < 0 {
		return nil
	}
	for _, o := range slices.Backward(s.meta.Ancestry(s.input.OwnRecord.Timeline)) {
		if len(names) < n && s.found[o.Timeline] == nil && !slices.Contains(names, o.Timeline) {
			names = append(names, o.Timeline)
		}
	}
	return names
}

// isRecent reports whether an upload lies within the retention. One that is dated far in the future
// does not count, because it would hide the expired timelines after it until that date.
func (s *pruneScan) isRecent(stored time.Time) bool {
	age := s.input.Now.Sub(stored)
	return -catalog.MaxUploadGap < age && age < s.input.Retention
}

// batchSize is 1 if the next two ancestors had a new leader within the retention, because their
// descendants have not expired then. One would not show that, since an old disk can run again.
func (s *pruneScan) batchSize() int {
	isRecent := func(o archive.Object) bool { return s.isRecent(o.Modified) }
	for _, name := range s.oldestUnlisted(2) {
		if !s.meta.Historical[name] || !slices.ContainsFunc(s.meta.RecordObjects[name], isRecent) {
			return ancestorsPerBatch
		}
	}
	return 1
}

// listBatch lists the next batch of ancestors, and the current timelines along with the first
// batch. more is true if further ancestors may be old enough to be deleted.
func (s *pruneScan) listBatch(ctx context.Context) (more bool, err error) {
	// Only its child's owner record shows whether the last timeline of the batch has grown since it
	// was continued. The record of the first one can reveal an older ancestor.
	for loaded := -1; loaded != len(s.meta.Loaded); {
		loaded = len(s.meta.Loaded)
		if s.meta, err = s.reader.loadRecords(ctx, s.meta, s.oldestUnlisted(s.batchSize()+1)...); err != nil {
			return false, err
		}
	}
	batch := s.oldestUnlisted(s.batchSize())
	if err := s.reader.listTimelines(ctx, s.meta, append(s.current(), batch...), s.found); err != nil {
		return false, err
	}
	isRetained := func(name string) bool {
		end := s.found[name].NewestObject()
		return s.meta.Historical[name] && end != nil && s.isRecent(end.Modified)
	}
	return !slices.ContainsFunc(batch, isRetained) && len(s.oldestUnlisted(1)) > 0, nil
}

// planCurrent finds the plans that restore the newest data of the current timelines.
func (s *pruneScan) planCurrent(ctx context.Context) (err error) {
	get := s.reader.reusingLister(ctx, s.found)
	for _, name := range s.current() {
		ancestors := map[string]*catalog.TimelineObjects{}
		if s.meta, err = s.reader.listWithAncestors(ctx, s.meta, name, get, ancestors); err != nil {
			return err
		}
		if t := catalog.New(s.meta, ancestors).Find(name); t != nil {
			if p := catalog.PlanNewest(t); p != nil {
				s.input.NeededPlans = append(s.input.NeededPlans, p)
			}
		}
	}
	return nil
}

// applyPruning makes the changes one at a time, so that it can be interrupted after any of them.
func (b *bucket) applyPruning(ctx context.Context, actions catalog.PruneActions) error {
	for _, name := range actions.Markers {
		if err := b.putBytes(ctx, name, catalog.MarkerContent); err != nil {
			return err
		}
	}
	if err := b.deleteAll(ctx, actions.Delete); err != nil {
		return err
	}
	for batch := range slices.Chunk(actions.Truncations, ancestorsPerBatch) {
		names, err := requestAll(batch, func(c catalog.Truncation) ([]string, error) {
			chunks, err := chunksUpTo(ctx, b, c.Name, c.Index)
			chunks = slices.DeleteFunc(chunks, func(name string) bool { return actions.Keep[name] })
			// Delete the base backups first, so that the archive never offers a point whose chunks
			// are missing.
			return slices.Concat(c.BaseNames(actions.Keep), chunks, c.DeleteLast), err
		})
		if err == nil {
			err = b.deleteAll(ctx, slices.Concat(names...))
		}
		if err != nil {
			return err
		}
	}
	return nil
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
