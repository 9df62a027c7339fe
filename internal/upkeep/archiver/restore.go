package archiver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Restore creates the data directory for a member of a new cluster from an archive. If an object
// turns out to be unusable, it tries to reach the same point without that object.
func Restore(ctx context.Context, cfg datadir.Config, src archive.Source) (archive.Restored, error) {
	r := &restore{src: src, into: cfg.Rebuild, warn: warnTo(cfg.Logger)}
	err := r.run(ctx)
	return r.reached, err
}

// AutoRestore is like Restore, for a single store that restores itself
// (archive.Config.RestoreEmpty). It may add a base backup and markers to the archive, but deletes
// no data. It also returns the owner records that it has read, for Config.Records.
//
// It acquires lock first, and keeps it if the restore succeeds, or if the archive is unused.
func AutoRestore(ctx context.Context, cfg datadir.Config, own archive.Config, lock *Lock) (archive.Restored, RecordCache, error) {
	data := NewDataCheck(own.Bucket)
	if err := lock.acquire(ctx, func() { data.lookForTimeline(ctx) }); err != nil {
		return archive.Restored{}, nil, err
	}
	r := &restore{
		src:       catalog.AutoRestoreSource(own),
		warn:      warnTo(cfg.Logger),
		automatic: true,
		meter:     store.NewTransferMeter(cfg.Logger),
	}
	r.into = func(build datadir.Build) error {
		return cfg.Rebuild(func(dir string, o store.Options) (datadir.Rebuilt, error) {
			built, err := build(dir, o)
			if err == nil { // before the directory becomes usable
				err = lock.check(ctx)
			}
			return built, err
		})
	}
	var renewing sync.WaitGroup
	during, cancel := context.WithCancel(ctx)
	renewing.Go(func() { lock.renew(during) })
	err := r.run(ctx)
	cancel()
	renewing.Wait()
	if IsEmpty(err) {
		err = cmp.Or(data.confirmEmpty(ctx), err)
	}
	if err != nil && !IsEmpty(err) {
		lock.Drop(ctx)
	}
	return r.reached, r.records, err
}

// Verify is like Restore, but also fails if it has had to work around an unusable object, or to use
// a base backup that may contain a wrong value.
func Verify(ctx context.Context, cfg datadir.Config, src archive.Source) (archive.Restored, error) {
	var flaw error
	r := &restore{src: src, into: cfg.Rebuild, warn: func(err error) { flaw = cmp.Or(flaw, err) }}
	switch err := r.run(ctx); {
	case err != nil || flaw == nil:
		return r.reached, err
	case errors.Is(flaw, catalog.ErrSuspectBase):
		return r.reached, fmt.Errorf("%w: %v can be restored, but %v", kv.ErrCorrupt, r.reached.Point, flaw)
	}
	return r.reached, fmt.Errorf("%w: %v can be restored, but only by avoiding %v", kv.ErrCorrupt, r.reached.Point, flaw)
}

// IsEmpty reports whether an error of Restore means that the archive was listed, and that no
// cluster has used it.
func IsEmpty(err error) bool { return errors.Is(err, catalog.ErrNoData) }

func warnTo(log *slog.Logger) func(error) {
	return func(err error) { log.Warn("the restore has met a problem in the archive", "error", err) }
}

// restore holds the settings and the results of one restore from an archive.
type restore struct {
	src       archive.Source
	into      func(datadir.Build) error // runs the given function to build the state in the target directory
	warn      func(error)
	automatic bool                 // a cluster restores itself, and may add a base backup and markers
	meter     *store.TransferMeter // may be nil

	bucket *bucket
	// run sets the fields below.
	records       RecordCache
	reached       archive.Restored
	origin        catalog.Origin
	revisionBound datadir.Reach
}

// run tries restore plans until one works. It lists old chunks and historical timelines only if it
// finds no plan without them.
func (r *restore) run(ctx context.Context) error {
	r.bucket = &bucket{inner: r.src.Bucket, cipher: r.src.Cipher}
	r.records = RecordCache{}
	in := &reader{bucket: r.bucket, recordCache: r.records}
	d, excluded := wholeArchive, newExcludedObjects()
	if catalog.WantsNewest(r.src) {
		d = newestOnly
	}
	c, err := in.catalog(ctx, d)
	for err == nil {
		var p *catalog.Plan
		if p, err = r.choosePlan(ctx, c, excluded); d == newestOnly && p.HasSuspectBase() {
			err = archive.ErrNoPoint // list the whole archive, to try the base backup before the suspect one
		} else if p != nil {
			err = r.executePlan(ctx, c, p, excluded.firstErr == nil && !p.HasSuspectBase())
		}
		unusable, ok := errors.AsType[*unusableError](err)
		switch {
		case errors.Is(err, archive.ErrNoPoint) && d == wholeArchive && excluded.blameChunk():
			err = nil
		case ok && !errors.Is(err, archive.ErrNoPoint):
			excluded.add(unusable, p, r.warn)
			err = nil
			if errors.Is(unusable, errNoDecryptionKey) {
				r.excludeUndecryptable(ctx, c, excluded)
			}
		case d == newestOnly && (errors.Is(err, archive.ErrNoPoint) || errors.Is(err, archive.ErrFork)):
			d = wholeArchive
			c, err = in.catalog(ctx, d)
		default:
			return err
		}
	}
	return err
}

// choosePlan returns a plan for the requested point that uses none of the excluded objects.
func (r *restore) choosePlan(ctx context.Context, c *catalog.Catalog, f *excludedObjects) (*catalog.Plan, error) {
	c.ExcludeObjects(f.names())
	tip, err := c.SelectBranch(r.src)
	if err != nil {
		return nil, err
	}
	p, err := catalog.PlanFor(c.WithAncestors(tip), r.src, r.bucket.entryReader(ctx))
	if err == nil && p == nil {
		err = catalog.ExplainNoPlan(c.WithAncestors(tip), r.src, f.firstErr)
	}
	if err == nil && f.firstErr == nil && catalog.WantsNewest(r.src) && p.HasSuspectBase() {
		// The newest base backup may contain a wrong value, so prefer the one before it.
		c.ExcludeObjects(map[string]bool{p.FirstStage().Base.Name: true})
		if older := catalog.PlanNewest(tip); older != nil && !older.SuspectBefore(p.FirstStage().Base) {
			p = older
		}
	}
	return p, err
}

// normalGarbageLimit is the argument that makes store.Store.Reclaim free no more garbage than a
// running store does by itself.
const normalGarbageLimit = 2

// maxBasesToTry limits from how many base backups a restore replays the log to find out whether a
// backup or a chunk is wrong. It covers a week of daily backups.
const maxBasesToTry = 8

// excludedObjects are the objects that have failed during a restore, so that its later plans avoid
// them.
type excludedObjects struct {
	firstErr error
	unusable map[string]bool
	// Replaying suspectChunk has led to a wrong running hash after each of triedBases.
	suspectChunk *catalog.Object
	triedBases   map[string]bool
}

func newExcludedObjects() *excludedObjects {
	return &excludedObjects{unusable: map[string]bool{}, triedBases: map[string]bool{}}
}

func (f *excludedObjects) names() map[string]bool {
	names := maps.Clone(f.unusable)
	maps.Copy(names, f.triedBases)
	return names
}

// add records why the plan p has failed. If the running hash does not match, it excludes the base
// backup rather than the chunk, because a wrong value in a backup shows only when a log entry uses
// it. p may be nil.
func (f *excludedObjects) add(e *unusableError, p *catalog.Plan, warn func(error)) {
	f.firstErr = cmp.Or(f.firstErr, error(e))
	if p == nil || !errors.Is(e, errChainMismatch) {
		f.unusable[e.object.Name] = true
		warn(e)
		return
	}
	base := p.FirstStage().Base
	f.suspectChunk, f.triedBases[base.Name] = cmp.Or(f.suspectChunk, e.object), true
	if len(f.triedBases) == maxBasesToTry {
		f.blameChunk()
	}
	warn(fmt.Errorf("%s or %w", base.Name, e))
}

// blameChunk is called when no base backup is left to try. It excludes suspectChunk, and allows the
// tried backups again. It returns false if there is no such chunk.
func (f *excludedObjects) blameChunk() bool {
	if f.suspectChunk == nil {
		return false
	}
	f.unusable[f.suspectChunk.Name], f.suspectChunk = true, nil
	clear(f.triedBases)
	return true
}

// excludeUndecryptable excludes base backups, newest first, until it finds one that the cipher can
// decrypt. So the restore's error does not offer points that need another key.
func (r *restore) excludeUndecryptable(ctx context.Context, c *catalog.Catalog, f *excludedObjects) {
	tip, _ := c.SelectBranch(r.src)
	for _, t := range c.WithAncestors(tip) {
		for _, o := range slices.Backward(t.UsableBases()) {
			if !errors.Is(r.bucket.read(r.bucket.open(ctx, o), func(io.Reader) error { return nil }), errNoDecryptionKey) {
				return
			}
			f.unusable[o.Name] = true
		}
	}
}

// executePlan builds the restored state from the plan p. sound is false if p works around an
// unusable object, or has a suspect base backup. The restored cluster then gets no branch point and
// needs its own base backup, because its restore plans would otherwise use the objects that failed
// here.
func (r *restore) executePlan(ctx context.Context, c *catalog.Catalog, p *catalog.Plan, sound bool) error {
	return r.into(func(dir string, o store.Options) (datadir.Rebuilt, error) {
		out, end, err := replayPlan(ctx, p, r.bucket, r.meter, dir, o)
		if err != nil {
			return out, err
		}
		st := out.State.State()
		if own := c.Metadata.NewestRecord[p.Timeline.Name]; p.Parent != nil && own != nil {
			copy(out.Source.Cluster[:], own.ClusterID)
		}
		r.reached = archive.Restored{Timeline: p.Timeline.Name, Cluster: out.Source.Cluster, ClockJumps: p.Timeline.ClockJumps(),
			Point: archive.Point{Revision: st.Revision, Time: end.at.Time()}}
		r.origin, r.revisionBound = catalog.Origin{Timeline: p.Timeline.Name, Point: r.reached.Point, AutoRestored: r.automatic}, c.RevisionUpperBound(time.Now())
		if st.Format() >= command.Format4 && sound {
			r.origin.BranchPoint = end.applied
		}
		if catalog.WantsNewest(r.src) {
			if r.src.Continuations {
				r.origin.FollowedTimeline = r.src.Timeline
			}
			if p.HasSuspectBase() {
				r.warn(catalog.ErrSuspectBase)
			}
		}
		if r.automatic && len(p.Stages()) >= catalog.BranchPointsBeforeBase {
			// Clusters that ran only briefly have collected no garbage, and each bootstrap adds
			// files to the next base backup.
			brief, cancel := context.WithTimeout(ctx, cleanupTimeout)
			defer cancel()
			out.State.Reclaim(brief, normalGarbageLimit) // the error can be ignored, because a serious failure stops the state itself
		}
		if r.automatic && sound && len(p.Stages()) > catalog.MaxBranchPoints {
			if err := r.bucket.putRestoredBase(ctx, p.LastObject(), out.State, out.Source.Cluster); err != nil {
				r.warn(fmt.Errorf("add a base: %w", err))
			}
		}
		if r.automatic && sound {
			r.markHistorical(ctx, c, p)
		}
		from := r.origin
		out.Reach, out.Origin = r.revisionBound, func(firstEntry []byte) ([]byte, error) { return json.Marshal(restoreRecord{from, firstEntry}) }
		return out, nil
	})
}

// markHistorical lets later readers skip the ancestors that the plan p does not need. A leader's
// pruning marks them too, but the restored cluster may never run long enough for that.
func (r *restore) markHistorical(ctx context.Context, c *catalog.Catalog, p *catalog.Plan) {
	_, err := requestAll(c.HistoricalMarkers(p), func(name string) (struct{}, error) {
		return struct{}{}, r.bucket.putBytes(ctx, name, catalog.MarkerContent)
	})
	if err != nil {
		r.warn(fmt.Errorf("mark the timelines that a restore does not need: %w", err))
	}
}
