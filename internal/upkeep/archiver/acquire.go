package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// This file finds the timeline that a writer appends to, and acquires it by storing an owner
// record. own.go compares the candidate timelines with the member's log.

var errNoOwnerRecord = errors.New("no leader has claimed a timeline that this member's log continues")

// openTimeline finds or acquires the cluster's timeline, and determines the object after which the
// next chunk begins.
func (w *writer) openTimeline(ctx context.Context) error {
	meta, err := w.readMetadata(ctx)
	if err != nil {
		return err
	}
	own, tip, err := w.findOwnTimeline(ctx, meta)
	if err != nil {
		return err
	}
	if meta.Retired[own.Timeline] {
		w.publishTimeline(own.Timeline)
		return catalog.RetiredAlarm(own.Timeline).Err
	}
	if w.encryptionKey == catalog.Unencrypted && !w.cfg.Archive.Unencrypted {
		if err := checkPlaintextAllowed(ctx, w.reader, meta, tip, own.Origin); err != nil {
			return err
		}
	}
	empty := tip.NewestObject() == nil
	if empty && w.leads() {
		if own, err = w.acquireEmptyTimeline(ctx, meta, own); err != nil || own == nil {
			return err
		}
	}
	if end := tip.NewestObject(); !empty && w.leads() {
		if sum, err := w.cfg.State.ChainAt(end.Index); err == nil && catalog.ChainPrefix(sum[:]) != end.Chain {
			w.markSuspect(end.Index)
		}
	}
	c, p, err := w.planOwnRestore(ctx, own)
	if err != nil {
		return err
	}
	t := c.Listed[own.Timeline]
	if p == nil && w.leads() && (w.objectLost || !empty) {
		w.cfg.Logger.Warn("the archive has lost an object; adding a new base", "problem", t.DescribeMissing(t.RestorableRanges()))
		if w.objectLost {
			w.update(func(s *archive.Status) { s.Gaps++ })
		}
	}
	w.record = own
	w.objectLost = false
	w.checkedObjects = map[string]bool{}
	w.log = w.loadRestoreRecord().logForChunks(own.Origin, w.cfg.Log)
	for _, o := range tip.Objects() {
		w.checkedObjects[o.Name] = true
	}
	if foreign, err := w.hasOtherLogObject(ctx, t); err != nil || foreign {
		// Such an object was uploaded between the listing in findOwnTimeline and the one in
		// planOwnRestore.
		w.record = nil
		return cmp.Or(err, errors.New("a copy of this cluster has begun to write into its timeline"))
	}
	if p != nil {
		if w.lastUploaded = p.LastObject(); w.lastUploaded.Kind == catalog.Base {
			// The writes made while that backup was uploaded may not be archived yet.
			w.update(func(*archive.Status) { w.baseListedAt = time.Now() })
		}
	}
	w.setPlan(p)
	w.publishCatalog(c)
	w.findSuccessor(meta)
	w.publishTimeline(own.Timeline)
	return nil
}

// findOwnTimeline returns the owner record and the objects of the timeline that this cluster
// continues or begins.
func (w *writer) findOwnTimeline(ctx context.Context, meta catalog.Metadata) (*catalog.OwnerRecord, *catalog.TimelineObjects, error) {
	if w.leads() && w.cfg.DirectoryIDs() == nil {
		// Without the directory IDs, an existing owner record might not be recognized, and this
		// leader would begin a second timeline.
		return nil, nil, errors.New("the cluster has not recorded the directories of a majority of its voters yet")
	}
	identities := w.identityHashes()
	candidates, err := w.listCandidates(ctx, meta, 0)
	if err == nil && len(candidates) > 0 && w.leads() {
		err = w.confirmLeadership(ctx) // if this member no longer leads, a newer leader may have written to the candidates
	}
	if err != nil {
		return nil, nil, err
	}
	h := w.committedLog(w.leads())
	x, ok := h.chooseTimeline(candidates, w.savedTimeline())
	own := &catalog.OwnerRecord{Timeline: catalog.ShortHash("timeline", identities, w.term), Origin: w.loadRestoreRecord().Origin}
	if name := w.restoredTimelineName(own.Origin); name != "" {
		own.Timeline = name
	}
	switch {
	case x != nil && ok && (w.leads() || x.isFinal()):
		return x.record, x.objects, nil
	case !w.leads():
		if name := w.savedTimeline(); x == nil && name != "" && own.Origin.Timeline != "" {
			// A restored cluster whose owner record is missing has been replaced by a later
			// restore, which has deleted the record.
			w.update(func(*archive.Status) {
				w.successor = meta.Successor(&catalog.TimelineObjects{Name: name, Origin: own.Origin})
			})
		}
		return nil, nil, errNoOwnerRecord
	case x != nil:
		own = h.splitRecord(x, identities, w.term)
		w.cfg.Logger.Warn("this cluster's log does not continue its timeline, so its disks were copied or set back; beginning a branch",
			"timeline", x.record.Timeline, "branch", own.Timeline)
	}
	return own, meta.NewTimelineObjects(own.Timeline), nil
}

// restoredTimelineName returns the name that every leader of a restored cluster derives for its
// timeline, or "" if the cluster has no branch point or no history ID. Because all leaders agree on
// the name, the first uploads need not wait until a listing returns the owner record.
func (w *writer) restoredTimelineName(o catalog.Origin) string {
	lineage := w.cfg.State.State().Lineage()
	if !o.HasBranchPoint() || lineage == [16]byte{} {
		return ""
	}
	return catalog.ShortHash("timeline", lineage, o.Timeline, o.BranchPoint)
}

// acquireEmptyTimeline stores the owner record of a timeline that has no data, and waits until a
// listing returns the record. Listings may lag, but one that has this record also has those of
// earlier leaders. If such a record appears, this leader deletes its own and returns nil.
func (w *writer) acquireEmptyTimeline(ctx context.Context, meta catalog.Metadata, c *catalog.OwnerRecord) (*catalog.OwnerRecord, error) {
	if len(meta.ActiveTimelines()) > 0 && c.Name == "" && c.Origin.Timeline == "" {
		w.cfg.Logger.Warn("the archive contains another cluster; a restore will have to name the timeline", "timeline", c.Timeline)
	}
	err := w.storeOwnerRecord(ctx, *c)
	own := w.record
	w.record = nil
	if err != nil || len(w.ownRecords(meta)) > 0 || c.Timeline == w.restoredTimelineName(c.Origin) {
		return own, err
	}
	for began, pause := time.Now(), 100*time.Millisecond; ; pause = min(2*pause, time.Second) {
		meta, err := w.readMetadata(ctx)
		switch {
		case !meta.HasObject(own.Name):
		case len(w.ownRecords(meta)) > 1:
			return nil, w.bucket.delete(ctx, own.Name)
		default:
			return own, nil
		}
		if time.Since(began) > checkInterval || wait.Pause(ctx, nil, pause) != nil {
			return nil, cmp.Or(err, fmt.Errorf("%s was stored, but is not listed", own.Name))
		}
	}
}

// publishTimeline records the name of the cluster's timeline in the status and in the saved state.
func (w *writer) publishTimeline(timeline string) {
	if w.Status().Timeline != timeline {
		w.update(func(s *archive.Status) { s.Timeline, w.saved.Timeline = timeline, timeline })
		wait.Wake(w.wakeDetector)
	}
}

// recordOutdated reports whether the leader must store its owner record again: the record lacks
// something that the leader knows, it has been lost or damaged, or a restore has tried to replace
// this cluster.
func (w *writer) recordOutdated() bool {
	c := w.record
	st := w.cfg.State.State()
	identities := w.identityHashes()
	meta, listedAt := w.cachedMetadata()
	if st.Lineage() != [16]byte{} {
		// All members find the record by the history ID, so a new member's directory needs no new
		// record.
		identities = []string{catalog.IdentityHash(st.Lineage())}
	}
	lost := !meta.IncludesRecord(c) && (time.Since(w.recordStoredAt) > 2*checkInterval || (listedAt.After(w.recordStoredAt) && slices.Contains(meta.Damaged, c.Name)))
	challenged := listedAt.Sub(w.recordStoredAt) > checkInterval/2 && meta.HasNewerRestoreAttempt(c.Timeline)
	return lost || challenged || !c.HasIdentities(identities) || (c.Origin.Timeline == "" && w.loadRestoreRecord().Timeline != "") || c.Retention != w.retention(c.Retention) ||
		c.Version < layoutFor(st.Format())
}

// storeOwnerRecord fills in and stores the owner record c, and then confirms that this member is
// still the leader. So every later leader finds this record, and no record of a higher term names
// another timeline.
func (w *writer) storeOwnerRecord(ctx context.Context, c catalog.OwnerRecord) error {
	st, cluster := w.cfg.State.State(), w.cfg.Cluster()
	c.Term = w.term
	c.IdentityHashes = w.identityHashes()
	// Only the members that were restored know the origin, so keep the one that is already
	// recorded.
	c.Origin = cmp.Or(c.Origin, w.loadRestoreRecord().Origin)
	c.Retention = w.retention(c.Retention)
	c.Version = layoutFor(st.Format())
	c.Index = 0
	c.Fingerprint = 0
	c.RevisionBound = datadir.ReachOf(st)
	if c.Origin.HasBranchPoint() {
		c.ClusterID, c.FirstRevision = cluster[:], kv.Revision(st.Clock.FirstRevision)
	}
	if entry := new(raft.Log); w.cfg.Log.GetLog(st.Index, entry) == nil {
		c.Index, c.Fingerprint = st.Index, catalog.Fingerprint(entry)
	}
	if err := putOwnerRecord(ctx, w.bucket, &c); err != nil {
		return err
	}
	if err := w.confirmLeadership(ctx); err != nil {
		return err
	}
	w.record, w.recordStoredAt = &c, time.Now()
	w.publishTimeline(c.Timeline)
	return nil
}
