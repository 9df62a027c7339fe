package archiver

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// This file verifies that bucket listings return the objects that a writer has uploaded. The status
// counts a write as archived only after that.

const (
	// checkInterval is how soon the leader notices that the archive has lost an object, or that
	// another cluster writes to it. It is also how long a listing may lag behind an upload.
	checkInterval = 15 * time.Second
	// chunksPerCheck is about one page of a bucket listing. Each further page of chunks adds one
	// checkInterval to the time between two full checks.
	chunksPerCheck = 1000
)

// unlistedChunk is a chunk that has been uploaded, but that no bucket listing has returned yet.
type unlistedChunk struct {
	*catalog.Object
	boundary   chunkBoundary // the state after the chunk's last entry
	uploadedAt time.Time
}

// verifyUploads checks that the bucket lists the newly uploaded chunks. Periodically, and during
// shutdown, it checks all objects that a restore needs. If one is missing or comes from another
// cluster's log, it resets the writer.
func (w *writer) verifyUploads(ctx context.Context) (err error) {
	whole := w.stopping.Load() || !time.Now().Before(w.nextFullCheck) || (w.plan != nil && w.suspectUpTo() > w.plan.Timeline.SuspectUpTo)
	if w.plan == nil || (!whole && len(w.unlisted) == 0) {
		return nil
	}
	if !whole && len(w.plan.Chunks) > 0 {
		if whole, err = w.verifyNewChunks(ctx); !whole {
			return err
		}
	}
	return w.verifyWholePlan(ctx)
}

// verifyNewChunks lists the new chunks together with the chunk before them. That proves that old
// and new chunks are in the same storage, which is not so if a file system was unmounted between
// the uploads. needsFullCheck is true if the listing is not as expected.
func (w *writer) verifyNewChunks(ctx context.Context) (needsFullCheck bool, err error) {
	meta, _ := w.cachedMetadata()
	t, before := meta.NewTimelineObjects(w.record.Timeline), w.plan.LastObject()
	err = w.bucket.list(ctx, t.Name+catalog.ChunksDir, catalog.ChunkNamePrefix(t.Name, min(before.Index, w.unlisted[0].Index)), t.Add)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist), err
	}
	t.ExcludeEmpty()
	find := func(o *catalog.Object) int {
		return slices.IndexFunc(t.Chunks, func(listed *catalog.Object) bool { return listed.Name == o.Name && !t.Unusable[o.Name] })
	}
	if foreign, err := w.hasOtherLogObject(ctx, t); err != nil || foreign || find(before) < 0 {
		return err == nil, err
	}
	for len(w.unlisted) > 0 && find(w.unlisted[0].Object) >= 0 {
		w.plan.Extend(t.Chunks[find(w.unlisted[0].Object)])
		w.publishProgress(w.unlisted[0].boundary)
		w.unlisted = w.unlisted[1:]
	}
	return w.listingOverdue(), nil
}

// listingOverdue reports whether an uploaded chunk has been missing from listings for longer than
// they may lag.
func (w *writer) listingOverdue() bool {
	return len(w.unlisted) > 0 && time.Since(w.unlisted[0].uploadedAt) > checkInterval
}

// verifyWholePlan lists all objects that a restore of the newest data needs, and resets the writer
// if any is missing or comes from another cluster's log.
func (w *writer) verifyWholePlan(ctx context.Context) error {
	if !w.leads() { // on a leader, watchConcurrentWriters keeps the metadata current
		meta, err := w.readMetadata(ctx)
		if err != nil {
			return err
		}
		w.findSuccessor(meta)
	}
	c, p, err := w.planOwnRestore(ctx, w.record)
	if err != nil {
		return err
	}
	t := c.Listed[w.record.Timeline]
	if foreign, err := w.hasOtherLogObject(ctx, t); err != nil || foreign {
		if foreign {
			w.reset()
		}
		return err
	}
	w.checkedObjects = map[string]bool{}
	for _, o := range t.Objects() {
		w.checkedObjects[o.Name] = true
	}
	lost := p == nil || p.Index < w.plan.Index || p.FirstStage().Base.Index < w.plan.FirstStage().Base.Index
	if !lost {
		w.setPlan(p)
		for len(w.unlisted) > 0 && w.unlisted[0].Index <= p.Index {
			w.publishProgress(w.unlisted[0].boundary)
			w.unlisted = w.unlisted[1:]
		}
	}
	if lost || w.listingOverdue() {
		w.cfg.Logger.Warn("the archive lacks an object that it has accepted", "before", w.lastUploaded.Point(), "problem", t.DescribeMissing(t.RestorableRanges()))
		w.objectLost = true
		w.reset()
		return nil
	}
	w.publishCatalog(c)
	w.update(func(*archive.Status) {
		w.verified = w.archived
		w.verifiedIndex = p.Index
		w.verifyCount++
		if p.HasSuspectBase() {
			w.verified = chunkBoundary{}
		}
	})
	return nil
}

// publishCatalog stores the listings of a full check for other goroutines to use, and schedules the
// next full check.
func (w *writer) publishCatalog(c *catalog.Catalog) {
	own := c.Listed[w.record.Timeline]
	w.nextFullCheck = time.Now().Add(checkInterval * time.Duration(1+len(own.Chunks)/chunksPerCheck))
	w.update(func(*archive.Status) {
		// A timeline can conflict with others only once it has data, so look for conflicts when its
		// first data appears.
		if before := w.planTimelines[own.Name]; own.NewestObject() != nil && (before == nil || before.NewestObject() == nil) {
			wait.Wake(w.wakeDetector)
		}
		w.planTimelines = c.Listed
	})
}

// hasOtherLogObject reports whether t contains an object whose last entry differs from this
// member's raft log. A copy of the cluster must have written such an object.
func (w *writer) hasOtherLogObject(ctx context.Context, t *catalog.TimelineObjects) (bool, error) {
	objects := slices.DeleteFunc(t.Objects(), func(o *catalog.Object) bool { return w.checkedObjects[o.Name] })
	if w.leads() && slices.ContainsFunc(objects, func(o *catalog.Object) bool { return o.Index > w.cfg.State.State().Index }) {
		if err := w.confirmLeadership(ctx); err != nil { // a newer leader of this cluster may have written the object
			return false, err
		}
	}
	h := w.committedLog(w.leads())
	return slices.ContainsFunc(objects, func(o *catalog.Object) bool { return h.match(o.Index, o.Fingerprint) == otherLog }), nil
}

// reset makes the writer's next step read the archive from scratch. Until then, no write counts as
// archived.
func (w *writer) reset() {
	if w.baseResult != nil {
		w.cancelBase()
		<-w.baseResult
		w.baseResult = nil
	}
	w.record = nil
	w.plan = nil
	w.lastUploaded = nil
	w.unlisted = nil
	w.uploadedState = chunkBoundary{}
	w.update(func(s *archive.Status) {
		s.Newest = archive.Point{}
		s.Base = archive.Point{}
		w.archived = chunkBoundary{at: w.archived.at}
		w.verified = chunkBoundary{}
		w.unreliable = catalog.ErrUnchecked
		w.verifyCount++
	})
}
