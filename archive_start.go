package replkv

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/archiver"
	"github.com/replkv/replkv/store"
)

// This file lets the archive decide whether, and with which data, a store may start.

// archiveStart is what a single store has found in its archive before its directory is opened.
type archiveStart struct {
	lock    *archiver.Lock // nil without RestoreEmpty
	locked  bool           // the directory was empty, so the store has acquired lock
	first   bool           // no cluster has used the archive
	records archiver.RecordCache
}

// startFromArchive restores a single store whose directory is empty. Without RestoreEmpty, it checks
// that there is nothing to restore.
func (c *Config) startFromArchive(ctx context.Context) (start archiveStart, _ error) {
	if c.Archive.Bucket == nil || !c.foundsAlone() {
		return start, nil
	}
	if c.Archive.RestoreEmpty {
		start.lock = archiver.NewLock(c.Archive.Bucket, c.Logger)
	}
	// Open would begin an empty store in a directory without an owner, and in an abandoned one.
	if owner, err := datadir.ReadOwner(c.edges().FS, c.Dir); !errors.Is(err, fs.ErrNotExist) && !owner.Abandoned {
		return start, err
	}
	if !c.Archive.RestoreEmpty {
		return start, checkUnusedArchive(ctx, archiver.NewDataCheck(c.Archive.Bucket))
	}
	reached, records, err := archiver.AutoRestore(ctx, c.dataDir(), c.Archive, start.lock)
	switch {
	case err == nil:
		c.Logger.Info("restored from the archive", "timeline", reached.Timeline, "revision", reached.Revision, "time", reached.Time)
	case archiver.IsEmpty(err):
		c.Logger.Info("the archive has no data, so the store starts empty")
	default:
		for _, kept := range c.dataDir().ReplacedCopies() {
			err = fmt.Errorf("%w; the directory %s still has the data of an earlier run", err, kept.Path)
		}
		return start, archiver.AutoRestoreError(err)
	}
	start.locked = true
	start.first = archiver.IsEmpty(err)
	start.records = records
	return start, nil
}

// checkUnusedArchive must succeed before an empty cluster is founded without RestoreEmpty.
func checkUnusedArchive(ctx context.Context, data *archiver.DataCheck) error {
	switch used, err := data.HasData(ctx); {
	case used:
		return fmt.Errorf("%w: the directory is empty, but the archive has data. If a volume is missing, mount it. "+
			`To get the data back, run "replkv restore" or call RestoreArchive. To begin anew, choose an empty archive`, ErrWrongCluster)
	case errors.Is(err, archiver.ErrVanished):
		return err
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the directory is empty, and the archive has not shown that this store is new: %w; if it is new, you can start it once without the archive", err)
	}
	return nil
}

// firstUploadLimit is how long the very first Open of a single store waits for the archive.
const firstUploadLimit = 5 * time.Second

// awaitArchive is the last step of Open for a single store with RestoreEmpty. It stops a store that
// may not serve.
func (db *DB) awaitArchive(start archiveStart) {
	switch {
	case start.first:
		// If the application exited between the archive's first owner record and its first base, the
		// next process would refuse the archive.
		ctx, cancel := context.WithTimeout(db.ctx, firstUploadLimit)
		defer cancel()
		db.uploader.AwaitBase(ctx)
	case start.lock != nil:
		switch err := db.uploader.AwaitProof(db.ctx); {
		case err == nil || db.ctx.Err() != nil:
		case errors.Is(err, archive.ErrInUse):
			db.fatal(err)
		default:
			db.fatal(fmt.Errorf("%w; if no other process can have run since this one, you can open the store without RestoreEmpty (--archive-restore)", err))
		}
	}
}

// mayFound returns membership.Config.MayFound.
func (c *Config) mayFound() func(context.Context) error {
	if c.Archive.RestoreEmpty || (c.Archive.Bucket == nil && len(c.dataDir().ReplacedCopies()) == 0) {
		return nil
	}
	data := archiver.NewDataCheck(c.Archive.Bucket)
	return func(ctx context.Context) error {
		if err := c.dataDir().CheckMayStartEmpty(); err != nil || c.Archive.Bucket == nil {
			return err
		}
		return checkUnusedArchive(ctx, data)
	}
}

// replacedRetryPause is the pause between two attempts to check or delete a replaced copy.
const replacedRetryPause = 5 * time.Second

// deleteReplaced deletes a copy that the member has moved aside, once its state has all of that data.
func (db *DB) deleteReplaced(ctx context.Context, kept datadir.ReplacedCopy) {
	if db.node.WaitRevision(ctx, ctx, uint64(kept.Revision)) != nil {
		return
	}
	for {
		redundant, err := db.uploader.Continues(ctx, kept.Timeline, kept.Revision)
		if redundant {
			db.failing.Retry(ctx, "could not delete the replaced data", func() error { return db.dir.DeleteReplaced(kept) })
			return
		}
		if err == nil {
			db.log.Warn("keeping the replaced data, because this store may lack some of its writes", "dir", kept.Path, "advice", `read it with "replkv export --dir", and then delete it`)
			return
		}
		if wait.Pause(ctx, nil, replacedRetryPause) != nil { // the uploads report a failing bucket
			return
		}
	}
}

// errStartAgain means that a member has given up a directory whose writes its successor has.
var errStartAgain = errors.New("it has all writes of this member, so start the member again, and it begins with an empty directory")

// archiveMember implements archiver.Member.
type archiveMember struct{ db *DB }

func (m archiveMember) Proven() { m.db.leases.Update() }

func (m archiveMember) Seal(ctx context.Context) {
	m.db.leases.Halt()
	m.db.node.Seal(ctx)
}

func (m archiveMember) Replaced(r archiver.Replacement) {
	db := m.db
	switch {
	case db.ctx.Err() != nil:
	case !r.Redundant:
		db.fatal(fmt.Errorf("%w: %w. It may lack writes of this member. To go on with that cluster's data, move this directory away, and keep it. "+
			`To go on with this directory, stop that cluster, and run "replkv archive retire ARCHIVE %s"`, ErrWrongCluster, r.Err, strings.Join(r.Rivals, " ")))
	case !r.AtStart: // until the next start, a person can still choose this directory
		db.fatal(fmt.Errorf("%w; it has all writes of this member, so start the member again", r.Err))
	default:
		if err := db.dir.MoveAside(r.Kept.Timeline, r.Kept.Revision); err != nil {
			db.fatal(fmt.Errorf("%w; give up the directory: %w", r.Err, err))
			return
		}
		db.fatal(fmt.Errorf("%w; %w", r.Err, errStartAgain))
	}
}

// archiveRefusal returns an error while this member must not serve calls as the leader, because a
// restore may have replaced its cluster.
func (db *DB) archiveRefusal() error {
	if db.uploader == nil {
		return nil
	}
	return db.uploader.Refusal()
}

// revived reports whether this member has restored a newly founded state by itself, from the newest
// data of its cluster.
func (db *DB) revived(founded store.State) bool {
	return db.uploader != nil && db.uploader.Revived(founded)
}

// leaseChanged tells the archive, if there is one, that a lease has changed.
func (db *DB) leaseChanged() {
	if db.uploader != nil {
		db.uploader.LeaseChanged()
	}
}
