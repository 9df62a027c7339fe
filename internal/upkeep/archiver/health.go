package archiver

import (
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// planOwnRestore lists the objects that a restore of the cluster's newest data would read, and
// returns the plan for that, which may be nil. If this member suspects the base backups of a wrong
// value, it also uploads a marker that says so. own is the cluster's owner record, which listings
// may not return yet.
func (u *Uploader) planOwnRestore(ctx context.Context, own *catalog.OwnerRecord) (*catalog.Catalog, *catalog.Plan, error) {
	meta, _ := u.cachedMetadata()
	c, err := u.reader.catalogFor(ctx, meta.WithOwnRecord(own), own.Timeline)
	if err != nil {
		return nil, nil, err
	}
	t := c.Listed[own.Timeline]
	p, suspectUpTo := catalog.PlanNewest(t), u.suspectUpTo()
	if t.SuspectUpTo < suspectUpTo && (p == nil || p.FirstStage().Base.Index <= suspectUpTo) {
		if err := u.bucket.putBytes(ctx, catalog.SuspectMarkerName(t.Name, suspectUpTo), catalog.MarkerContent); err != nil {
			return nil, nil, err
		}
		t.SuspectUpTo = suspectUpTo
	}
	u.update(func(*archive.Status) { u.publishedSuspectUpTo = max(u.publishedSuspectUpTo, suspectUpTo) })
	return c, p, nil
}

// updateHealth updates the archive's health from p, the plan that restores the cluster's newest
// data. p is nil if there is no such plan, or if the cluster's next chunk cannot continue it.
func (u *Uploader) updateHealth(own *catalog.OwnerRecord, p *catalog.Plan) {
	if p != nil {
		u.decryption.require(p.Objects(), true)
	}
	u.update(func(*archive.Status) {
		u.unreliable = p.CheckReliable()
		if p != nil && p.FirstStage().Base.Index > u.saved.SuspectUpTo {
			u.saved.SuspectUpTo = 0
		}
		u.graceUntil = time.Time{}
		restored := own.Origin.Timeline != "" && !own.Origin.HasBranchPoint() && !own.Split
		u.awaitsFirstBase, u.firstBaseCheckTried = p == nil && (u.awaitsFirstBase || (restored && !u.firstBaseCheckTried)), true
	})
}

// suspectUpTo returns the log index up to which this member suspects the base backups of containing
// a wrong value, or 0.
func (u *Uploader) suspectUpTo() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.saved.SuspectUpTo
}

// markSuspect records that the base backups up to a log index may contain a wrong value.
func (u *Uploader) markSuspect(index uint64) {
	u.update(func(*archive.Status) { u.saved.SuspectUpTo = max(u.saved.SuspectUpTo, index) })
}

// noteDivergence marks all existing base backups as suspect if this member's state was found to
// differ from that of other members. It returns true in that case.
//
// Nothing independent confirms the values in a base backup. So this applies if the member is
// outvoted, is repaired as the leader, or sees a dispute end.
func (u *Uploader) noteDivergence() bool {
	differed := u.cfg.Dir.HasDiffered()
	if differed {
		u.markSuspect(u.cfg.State.State().Index)
	}
	return differed
}

// hasUnpublishedSuspicion reports whether this member suspects base backups of a wrong value, and
// the archive has no marker for that yet.
func (u *Uploader) hasUnpublishedSuspicion() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.saved.SuspectUpTo > u.publishedSuspectUpTo
}

// hasUsableBase reports whether a restore would work without a new base backup.
func (u *Uploader) hasUsableBase() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.unreliable == nil && u.saved.SuspectUpTo == 0
}

// needsRecheck reports whether the archive has a known problem, so that the member should check it
// again soon.
func (u *Uploader) needsRecheck() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.unreliable != nil || u.saved.SuspectUpTo != 0 || errors.Is(u.errs[decryptionTask], errNoDecryptionKey)
}
