package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// AutoRestorer restores the archive's newest data for a running, empty member that is about to
// bootstrap a cluster.
type AutoRestorer struct {
	Archive archive.Config
	Data    *DataCheck
	// DirectoryID is the random ID of the member's data directory.
	DirectoryID [16]byte
	// Prepare builds the restored state next to the member's empty one. Discard deletes such a
	// state.
	Prepare func(datadir.Build) (*store.Store, error)
	Discard func(*store.Store) error
	// Meter shows the progress of each attempt.
	Meter  *store.TransferMeter
	Logger *slog.Logger
	// MayStartEmpty returns an error if the member's directory shows that there is a store with data.
	MayStartEmpty func() error
}

var errEngineFailed = errors.New("the disk has failed during the restore, so start this member again")

// maxRestoreBackoff is the longest pause between two attempts at an automatic restore.
const maxRestoreBackoff = time.Minute

// Restore waits until no running cluster uses the archive, and returns the newest state in it. It
// returns nil if no cluster has ever used the archive. It retries until ctx is done, and passes the
// reason for each delay to reportWait. It gives up if the engine of an earlier attempt has failed,
// because that keeps its lock until the process ends.
func (r *AutoRestorer) Restore(ctx context.Context, reportWait func(error)) (*store.Store, error) {
	s := newActivityDetector(r.Archive)
	var failed error
	tell := func(why error) {
		if failed != nil {
			why = fmt.Errorf("%w; the previous attempt has failed: %w", why, failed)
		}
		reportWait(why)
	}
	for pause, quietPeriod := time.Second, catalog.QuietPeriod; ; pause = min(2*pause, maxRestoreBackoff) {
		state, err := r.attempt(ctx, s, quietPeriod, tell)
		if err == nil && state == nil {
			err = cmp.Or(r.Data.confirmEmpty(ctx), r.MayStartEmpty())
		}
		if err == nil || ctx.Err() != nil {
			return state, err
		}
		if errors.Is(err, kv.ErrDirLocked) {
			return nil, fmt.Errorf("%w: %v", errEngineFailed, cmp.Or(failed, err))
		}
		if errors.Is(err, errClusterAlive) {
			// Add jitter, so that two groups of members that restore at the same time do not keep
			// colliding.
			quietPeriod = catalog.QuietPeriod + rand.N(catalog.QuietPeriod)
		}
		failed = AutoRestoreError(err)
		r.Logger.Warn("could not restore from the archive", "error", err)
		reportWait(failed)
		if err := wait.Pause(ctx, nil, pause); err != nil {
			return nil, err
		}
	}
}

// Used reports whether the archive has data. If it has none, and the member must not start empty, that
// is an error.
func (r *AutoRestorer) Used(ctx context.Context) (bool, error) {
	used, err := r.Data.HasData(ctx)
	switch {
	case err != nil:
		return false, AutoRestoreError(err)
	case !used:
		return false, r.MayStartEmpty()
	}
	return true, nil
}

// AutoRestoreError wraps an error of an automatic restore, to explain why the member cannot start.
func AutoRestoreError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("restore from the archive: %w; create the archive's directory if this is a new store", err)
	}
	return fmt.Errorf("restore from the archive: %w", err)
}

func (r *AutoRestorer) attempt(ctx context.Context, s *activityDetector, quietPeriod time.Duration, reportWait func(error)) (state *store.Store, err error) {
	switch used, err := r.Data.HasData(ctx); {
	case err != nil:
		return nil, err
	case used:
		if err := checkBranch(ctx, s.bucket, catalog.AutoRestoreSource(r.Archive)); err != nil {
			return nil, err
		}
	default: // a running cluster may upload its first liveness marker before its owner record
		if markers, err := listLivenessMarkers(ctx, s.bucket, 1); err != nil || (len(markers) == 0 && r.Archive.Timeline == "") {
			return nil, err
		}
	}
	if err := s.awaitQuietPeriod(ctx, quietPeriod, reportWait); err != nil {
		return nil, err
	}
	reportWait(errors.New("it is restoring from the archive"))
	job := &restore{src: catalog.AutoRestoreSource(r.Archive), warn: warnTo(r.Logger), automatic: true, meter: r.Meter, into: func(build datadir.Build) (err error) {
		state, err = r.Prepare(build)
		return err
	}}
	next := &catalog.OwnerRecord{IdentityHashes: []string{catalog.IdentityHash(r.DirectoryID)}, Retention: r.Archive.Retention}
	err = s.runExclusively(ctx, func(ctx context.Context) error {
		if err := job.run(ctx); err != nil {
			return err
		}
		// Acquire the new timeline, so that whichever member leads first continues it. Index makes
		// this record sort after those of earlier attempts.
		next.Timeline = catalog.ShortHash("timeline", next.IdentityHashes, job.origin.Timeline, job.origin.Revision, job.origin.BranchPoint)
		next.Origin = job.origin
		next.RevisionBound = job.revisionBound
		next.Index = job.origin.BranchPoint.Index
		s.ownTimeline.Store(&next.Timeline)
		return putOwnerRecord(ctx, s.bucket, next)
	})
	switch {
	case IsEmpty(err):
		return nil, nil
	case err == nil:
		r.Logger.Info("restored from the archive", "timeline", job.reached.Timeline, "revision", job.reached.Revision, "time", job.reached.Time)
		return state, nil
	case next.Name != "":
		// Delete the owner record, because it would keep a leaderless member of the old cluster
		// from archiving.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		s.bucket.delete(ctx, next.Name) // if this fails, the old cluster's next leader stores a newer record
	}
	if state != nil {
		err = errors.Join(err, r.Discard(state))
	}
	return nil, err
}

// checkBranch returns an error if a restore could not decide which timeline to read. It lets a
// member report that before it waits for the quiet period.
func checkBranch(ctx context.Context, b *bucket, src archive.Source) (refusal error) {
	for _, d := range []listingScope{newestOnly, wholeArchive} {
		c, err := readCatalog(ctx, b, d)
		if err != nil {
			return err
		}
		if _, refusal = c.SelectBranch(src); refusal == nil {
			break
		}
	}
	return refusal
}
