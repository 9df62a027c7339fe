package archiver

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// This file keeps a recovery from a member's directory from dropping writes that the archive has.

const (
	ignoreArchive = "leave Archive out of the Config (--ignore-archive)"
	restoreOrDrop = "To keep those writes, recover from a newer directory, or restore the archive with RestoreArchive (replkv restore). " +
		"To drop them, " + ignoreArchive
)

// RecoveryCheck lists an archive, and returns a check for datadir.Recover. The check fails with
// kv.ErrConflict if the archive has writes that the directory lacks. It needs no key, because it
// reads only the names of objects and the owner records.
func RecoveryCheck(ctx context.Context, from archive.Bucket, log *slog.Logger) (func(datadir.Survivor) error, error) {
	r := &reader{bucket: &bucket{inner: from}}
	c, err := r.catalog(ctx, newestOnly)
	if err == nil { // the directory may belong to a historical timeline
		all := c.Metadata.TimelinesWhere(func(string) bool { return true })
		c.Metadata, err = r.loadRecords(ctx, c.Metadata, all...)
	}
	if err != nil {
		return nil, fmt.Errorf("could not check whether the archive is newer than the directory: %w. To recover without that check, %s", err, ignoreArchive)
	}
	return func(s datadir.Survivor) error { return checkSurvivor(c, s, log) }, nil
}

func checkSurvivor(c *catalog.Catalog, s datadir.Survivor, log *slog.Logger) error {
	own := survivorRecords(c.Metadata, s)
	for _, t := range slices.Backward(c.LaterTimelines(own)) {
		if t.NewestObject().Revision <= s.State.Revision {
			continue
		}
		relation := "belongs to a cluster that was restored in place of the directory's"
		if len(own) == 0 {
			relation = "may belong to a cluster that was restored in place of the directory's"
		}
		return fmt.Errorf("%w: the archive is newer than the directory: %s. That timeline %s. %s", kv.ErrConflict, describeEnds(t, s), relation, restoreOrDrop)
	}
	for _, record := range own {
		switch t := c.Find(record.Timeline); {
		case t == nil || c.Metadata.Retired[t.Name]:
		case t.NewestObject().Revision > s.State.Revision:
			return fmt.Errorf("%w: the archive is newer than the directory: %s. %s", kv.ErrConflict, describeEnds(t, s), restoreOrDrop)
		case hasOtherWrites(t, s):
			return fmt.Errorf("%w: the directory's log ends with entries that a later leader has replaced, so it may lack archived writes: %s. %s",
				kv.ErrConflict, describeEnds(t, s), restoreOrDrop)
		}
	}
	if len(own) == 0 {
		log.Warn("the archive has no timeline of the directory's cluster, so it cannot show whether the directory lacks writes")
	}
	return nil
}

func describeEnds(t *catalog.TimelineObjects, s datadir.Survivor) string {
	return fmt.Sprintf("the directory ends with revision %d, and the archive's timeline %s with %v", s.State.Revision, t.Name, t.NewestObject().Point())
}

// survivorRecords is like Uploader.ownRecords, for a stopped member.
func survivorRecords(meta catalog.Metadata, s datadir.Survivor) []*catalog.OwnerRecord {
	var identities []string
	for _, id := range append(slices.Clone(s.DirectoryIDs), s.State.Lineage()) {
		if id != [16]byte{} {
			identities = append(identities, catalog.IdentityHash(id))
		}
	}
	return withoutLostClusters(meta, meta.RecordsWithIdentity(identities), s.State.Lineage(), s.State.Revision)
}

// hasOtherWrites reports whether the directory's log has forked from a timeline, and the timeline
// has writes that are not known to precede the fork. Revisions alone do not show that, because a
// leader that was cut off can have more uncommitted writes than its successor has committed.
func hasOtherWrites(t *catalog.TimelineObjects, s datadir.Survivor) bool {
	newest := t.NewestObject()
	forked := newest.Index >= s.State.Index && newest.Revision < s.State.Revision
	shared := s.Applied.Revision
	log := committedLog{log: s.Log, applied: s.State.Index}
	for _, o := range t.Objects() {
		if o.Index <= s.Applied.Index {
			continue
		}
		switch log.match(o.Index, o.Fingerprint) {
		case sameLog:
			shared = max(shared, o.Revision)
		case otherLog:
			forked = true
		}
	}
	return forked && newest.Revision > shared
}
