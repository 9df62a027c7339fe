package archiver

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// This file stops a member with RestoreEmpty whose cluster an automatic restore has replaced. The
// restored cluster is its successor. Each listing of the owner records is checked for one.
//
// From that listing on, the member leads no calls. A member that may have served goes on uploading,
// and stops only when the archive has its writes, as a branch. Its directory may be deleted as soon
// as it stops. A member that has just started stops at once, and keeps its directory unless the
// successor has all of its writes.

// Member is how an Uploader starts and stops the service of its member.
type Member interface {
	// Proven is called when Uploader.Refusal has become nil.
	Proven()
	// Seal ends all writes and all expiry for good, and waits for the writes in progress.
	Seal(ctx context.Context)
	// Replaced stops the member.
	Replaced(Replacement)
}

// Replacement is why a member must stop.
type Replacement struct {
	Err error // names the successor
	// AtStart is true if the member has served no calls since Open.
	AtStart bool
	// Redundant is true if the successor has every write in the member's directory. Kept is then
	// the point from which it has gone on.
	Redundant bool
	Kept      catalog.Origin
	// Rivals are the timelines that a person must retire to go on with the member's directory.
	Rivals []string
}

// replayTimeout is how long a sole voter may take to elect itself, and to apply its log.
const replayTimeout = time.Minute

func replacedBy(successor string) error {
	return fmt.Errorf("%w, with the timeline %s", errSuperseded, successor)
}

// awaitReplacement repeats the check once a listing has shown a successor, until the member stops. A
// follower would otherwise not list the archive again for an hour.
func (u *Uploader) awaitReplacement(ctx context.Context) {
	select {
	case <-u.proof.revoked:
	case <-ctx.Done():
	}
	for wait.Pause(ctx, nil, livenessPollInterval) == nil {
		_, _ = u.readMetadata(ctx) // the uploads report a failing bucket
	}
}

// stopIfReplaced returns an error that matches errSuperseded if it has stopped the member. It returns
// nil while a replaced member still has writes to upload.
func (u *Uploader) stopIfReplaced(ctx context.Context, meta catalog.Metadata) (err error) {
	obtained, successor := u.proof.get()
	if !obtained && len(u.ownRecords(meta)) == 0 { // the member may not have remembered its timeline
		if meta, err = u.reader.loadRecords(ctx, meta, slices.Collect(maps.Keys(meta.Historical))...); err != nil {
			return err
		}
	}
	own := u.ownRecord(meta)
	if successor == "" {
		if successor, err = u.findReplacement(ctx, meta, own); successor == "" {
			return err
		}
	}
	r := Replacement{
		Err:     replacedBy(successor),
		AtStart: !u.proof.revoke(successor),
	}
	u.cfg.Member.Seal(ctx)
	if u.cfg.SoleVoter() { // after a crash, it has yet to apply the end of its log
		limit, cancel := context.WithTimeout(ctx, replayTimeout)
		defer cancel()
		if err := u.cfg.Node.Barrier(ctx, limit); err != nil {
			return err
		}
	}

	// The names of markers do not say up to which revision a child has continued its parent.
	if meta, err = u.reader.loadRecords(ctx, meta, meta.Ancestors(successor)...); err != nil {
		return err
	}
	objects := meta.NewTimelineObjects(own.Timeline)
	if own.Timeline != "" {
		if objects, err = u.reader.listTimeline(ctx, meta, own.Timeline, 0, catalog.AnyIndex); err != nil {
			return err
		}
	}
	r.Rivals = meta.Beyond(own, successor)
	// A restore that a person has pointed at another timeline may be a drill.
	chosen := slices.ContainsFunc(r.Rivals, func(name string) bool {
		line := meta.OriginOf(name).FollowedTimeline
		return line != "" && line != u.cfg.Archive.Timeline
	})
	if !chosen {
		r.Kept, r.Redundant = u.findKept(meta, own, objects, successor)
	}
	if !r.AtStart {
		if !r.Redundant && !meta.Retired[own.Timeline] && !u.hasUploadedAll(own, objects) {
			return nil
		}
		if err := u.markOwnBranch(ctx, meta, own, objects, successor); err != nil {
			return err
		}
	}
	u.cfg.Member.Replaced(r)
	return r.Err
}

// ownRecord returns the newest owner record of this member's cluster. If the archive has none, it
// returns one without a name, which has what the member knows by itself.
func (u *Uploader) ownRecord(meta catalog.Metadata) *catalog.OwnerRecord {
	if records := u.ownRecords(meta); len(records) > 0 {
		return records[0]
	}
	own := &catalog.OwnerRecord{
		Timeline: u.savedTimeline(),
		Origin:   u.loadRestoreRecord().Origin,
	}
	// The revision of a restored state rises with the time of its first command, which may have come
	// long after the restore, and after a later one.
	var restored bool
	if own.RevisionBound, restored = u.cfg.Dir.RestoredReach(); !restored {
		own.RevisionBound = datadir.ReachOf(u.cfg.State.State())
	}
	return own
}

// findReplacement returns the timeline of the successor of own's cluster, or "".
func (u *Uploader) findReplacement(ctx context.Context, meta catalog.Metadata, own *catalog.OwnerRecord) (string, error) {
	from := own.Origin
	if own.Timeline == "" && !from.AutoRestored { // the cluster is new to this archive
		return "", nil
	}
	if successor := meta.Replacement(own, u.cfg.Archive.Timeline); successor != "" {
		return successor, nil
	}
	// Until a restored cluster has a leader's record, nothing keeps its parent from starting again,
	// except for liveness markers. Those of the restore itself outlast the first interval.
	unannounced := from.AutoRestored && own.Term == 0 && (own.Name != "" || own.Timeline == "")
	if !unannounced || meta.Retired[from.Timeline] || (!u.proof.pending() && time.Since(u.opened) < livenessInterval) {
		return "", nil
	}
	parent, err := u.reader.listTimeline(ctx, meta, from.Timeline, 0, catalog.AnyIndex)
	if err != nil || parent.NewestObject().Point().Revision <= from.Revision {
		return "", err
	}
	return from.Timeline, nil
}

// findKept returns the point of this member's history that the successor has kept. all is true if
// that has every write in this member's state and log. objects are those of own's timeline.
func (u *Uploader) findKept(meta catalog.Metadata, own *catalog.OwnerRecord, objects *catalog.TimelineObjects, successor string) (kept catalog.Origin, all bool) {
	x := &candidateTimeline{
		record:  own,
		objects: objects,
	}
	u.committedLog(u.cfg.SoleVoter()).compareWithLog(x)
	if x.match == otherLog || len(meta.ConcurrentWritersOf(own.Timeline)) > 0 {
		return kept, false
	}
	kept, descends := meta.Inherited(successor, own.Timeline)
	revision, index := kept.Revision, kept.BranchPoint.MaxBaseIndex()
	if !descends { // the successor then has at most what this cluster was restored with
		kept = own.Origin
		shared, ok := meta.Inherited(successor, kept.Timeline)
		if !ok || !kept.AutoRestored || shared.Revision < kept.Revision {
			return kept, false
		}
		revision = u.restoredRevision(own)
		index = kept.BranchPoint.Index + 1 // see logWithBootstrapEntry
	}
	// If the state's revision is higher, the log must show that only expiry has raised it.
	if st := u.cfg.State.State(); st.Revision <= revision {
		index = max(index, st.Index)
	}
	return kept, u.lastWriteAfter(index) == nil
}

// Continues reports whether this member's cluster has the writes of a timeline up to a revision. The
// member's state must have reached that revision.
func (u *Uploader) Continues(ctx context.Context, timeline string, revision kv.Revision) (bool, error) {
	meta, err := u.readMetadata(ctx)
	if err != nil {
		return false, err
	}
	own := u.ownRecord(meta)
	from := own.Origin
	switch {
	case own.Timeline == "" && from.Timeline == "":
		return false, errNoOwnerRecord
	case own.Timeline == timeline:
		return true, nil
	case from.Timeline == timeline:
		return from.Revision >= revision, nil
	}
	if meta, err = u.reader.loadRecords(ctx, meta, append(meta.Ancestors(from.Timeline), from.Timeline)...); err != nil {
		return false, err
	}
	kept, ok := meta.Inherited(from.Timeline, timeline)
	return ok && kept.Revision >= revision, nil
}

// restoredRevision returns the revision that own's cluster had before its first write, if it has
// restored itself. Otherwise it returns 0.
func (u *Uploader) restoredRevision(own *catalog.OwnerRecord) kv.Revision {
	if !own.Origin.AutoRestored {
		return 0
	}
	st := u.cfg.State.State()
	bootstrapped := own.Origin.Revision + command.BootstrapGap // until its first command
	return max(bootstrapped, kv.Revision(st.Clock.FirstRevision))
}

// hasUploadedAll reports whether the objects of own's timeline have every write of a sealed member.
func (u *Uploader) hasUploadedAll(own *catalog.OwnerRecord, objects *catalog.TimelineObjects) bool {
	st := u.cfg.State.State()
	return st.Revision <= max(objects.NewestObject().Point().Revision, u.restoredRevision(own)) && u.lastWriteAfter(st.Index) == nil
}

// markOwnBranch keeps later restores from passing over writes that the successor lacks.
func (u *Uploader) markOwnBranch(ctx context.Context, meta catalog.Metadata, own *catalog.OwnerRecord, objects *catalog.TimelineObjects, successor string) error {
	kept, _ := meta.Inherited(successor, own.Timeline)
	if objects.NewestObject().Point().Revision <= max(kept.Revision, u.restoredRevision(own)) {
		return nil
	}
	_, err := u.markConcurrentWriters(ctx, meta, own.Timeline, append(meta.Descendants(own.Timeline), successor))
	return err
}

// lastWriteAfter returns the newest log entry after index that may have a write of a caller, or nil.
// An entry that cannot be read counts as one.
func (u *Uploader) lastWriteAfter(index uint64) *raft.Log {
	last, err := u.cfg.Log.LastIndex()
	if err != nil {
		return &raft.Log{Index: index + 1}
	}
	for ; last > index; last-- {
		var entry raft.Log
		if u.cfg.Log.GetLog(last, &entry) != nil {
			return &raft.Log{Index: last}
		}
		if entry.Type == raft.LogCommand && mayHaveWrite(entry.Data) {
			return &entry
		}
	}
	return nil
}

// mayHaveWrite reports whether an envelope has a batch with a session. The leader's own commands, such
// as expiry, have none.
func mayHaveWrite(envelope []byte) bool {
	e, err := command.DecodeEnvelope(envelope)
	return err != nil || slices.ContainsFunc(e.Batches, func(raw []byte) bool {
		b, err := command.DecodeBatch(raw)
		return err != nil || b.Session != command.NoSession
	})
}
