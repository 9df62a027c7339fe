package archiver

import (
	"cmp"
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// This file decides which timeline in the archive is the cluster's own. A cluster that was started
// from copies of the disks has the same directory IDs and the same history ID as the original. But
// each start of a member appends a log entry that no other start has, so the fingerprints of the
// entries tell the two clusters apart.
//
// If the log no longer has an object's entry, the member uses the timeline that it remembers, and
// starts with a new base backup. Disks that were set back to a snapshot count as a copy, too.

// logMatch is the result of comparing an archived log entry with the entry at the same index in the
// member's raft log.
type logMatch int

const (
	matchUnknown logMatch = iota // the member's log does not have that index
	sameLog
	otherLog
)

// committedLog is the part of a member's raft log that the member has applied.
type committedLog struct {
	log     logReader
	applied uint64
	// complete is true if the member had applied all committed entries when the archive was listed.
	// An archived entry beyond its applied index must then come from another log.
	complete bool
}

// match compares an archived entry, given by its index and fingerprint, with the member's log.
func (h committedLog) match(index, fingerprint uint64) logMatch {
	var entry raft.Log
	switch {
	case index > h.applied && h.complete:
		return otherLog
	case index == 0 || index > h.applied || h.log.GetLog(index, &entry) != nil:
		return matchUnknown
	case catalog.Fingerprint(&entry) == fingerprint:
		return sameLog
	}
	return otherLog
}

// candidateTimeline is a timeline whose owner record names this cluster. A copy of the cluster may
// have written it, too.
type candidateTimeline struct {
	record           *catalog.OwnerRecord
	objects          *catalog.TimelineObjects
	match            logMatch
	commonIndex      uint64          // the newest entry that is known to be in both the timeline and the member's log
	firstOtherObject *catalog.Object // the earliest object that comes from another log, or nil
}

// compareWithLog compares the objects of a candidate timeline with the member's log, and stores the
// result in x.
func (h committedLog) compareWithLog(x *candidateTimeline) {
	c, tip := x.record, x.objects
	if tip.NewestObject() == nil {
		x.match, x.commonIndex = h.match(c.Index, c.Fingerprint), c.Index
	}
	for _, o := range tip.Objects() {
		switch is := h.match(o.Index, o.Fingerprint); {
		case is == otherLog && (x.firstOtherObject == nil || o.FirstIndex < x.firstOtherObject.FirstIndex):
			x.match, x.firstOtherObject = otherLog, o
		case is == sameLog:
			x.match, x.commonIndex = max(x.match, sameLog), max(x.commonIndex, o.Index)
		}
	}
}

// chooseTimeline returns the timeline that the cluster has written last, or nil. all is sorted with
// the newest owner record first, and remembered is the timeline that this member chose before. If
// ok is false, the cluster's log does not continue that timeline, and the cluster must split off a
// new one.
func chooseTimeline(all []*candidateTimeline, remembered string) (x *candidateTimeline, ok bool) {
	// A leader follows the newest owner record, so an older record of a timeline without data is
	// obsolete.
	all = slices.DeleteFunc(slices.Clone(all), func(x *candidateTimeline) bool {
		return x.objects.NewestObject() == nil && x.match != sameLog && x != all[0]
	})
	for _, y := range all {
		if y.match == sameLog && (x == nil || (x.hasOnlyRecord() && !y.hasOnlyRecord()) || (x.hasOnlyRecord() == y.hasOnlyRecord() && y.commonIndex > x.commonIndex)) {
			x = y
		}
	}
	if x != nil || len(all) == 0 {
		return x, true
	}
	i := slices.IndexFunc(all, func(x *candidateTimeline) bool { return x.record.Timeline == remembered })
	x = all[max(i, 0)]
	return x, x.match == matchUnknown && (i >= 0 || len(all) == 1)
}

// chooseTimeline compares all candidates with the log, and then calls the function chooseTimeline.
func (h committedLog) chooseTimeline(all []*candidateTimeline, remembered string) (x *candidateTimeline, ok bool) {
	for _, x := range all {
		h.compareWithLog(x)
	}
	return chooseTimeline(all, remembered)
}

// isFinal reports whether every later leader will choose this timeline too. The first owner record
// of a new cluster can still be replaced until its timeline has data.
func (x *candidateTimeline) isFinal() bool {
	return x.objects.NewestObject() != nil || x.record.Origin.Timeline != ""
}

// hasOnlyRecord reports whether the timeline consists of an owner record alone: it has no data, and
// was not split off another timeline.
func (x *candidateTimeline) hasOnlyRecord() bool {
	return x.objects.NewestObject() == nil && !x.record.Split
}

// maxDisowned limits the fingerprints in an owner record, to keep the record below
// catalog.MaxOwnerRecordBytes.
const maxDisowned = 10_000

// splitRecord returns the owner record of a new timeline that branches off x just before the first
// object that a copy of the cluster has written there.
func (h committedLog) splitRecord(x *candidateTimeline, identities []string, term uint64) *catalog.OwnerRecord {
	c := &catalog.OwnerRecord{Split: true, Origin: catalog.Origin{Timeline: x.record.Timeline, FollowedTimeline: x.record.Origin.FollowedTimeline}, Retention: x.record.Retention}
	other := cmp.Or(x.firstOtherObject, &catalog.Object{})
	for _, o := range x.objects.Objects() {
		switch {
		case h.match(o.Index, o.Fingerprint) != sameLog:
		case o.Index >= other.FirstIndex && len(c.DisownedFingerprints) < maxDisowned:
			c.DisownedFingerprints = append(c.DisownedFingerprints, o.Fingerprint)
		case o.Index < other.FirstIndex && o.Revision > c.Origin.Revision:
			c.Origin.Point = o.Point()
		}
	}
	// A retry derives the same name, but the copy of the cluster derives another one.
	c.Timeline = catalog.ShortHash("timeline", identities, term, x.record.Timeline, other.Name)
	return c
}

// ownRecords returns the newest owner record of each timeline that names this cluster, newest first.
func (u *Uploader) ownRecords(meta catalog.Metadata) []*catalog.OwnerRecord {
	state := u.cfg.State.State()
	return withoutLostClusters(meta, meta.RecordsWithIdentity(u.identityHashes()), state.Lineage(), state.Revision)
}

// withoutLostClusters removes the records of the clusters that this one was restored from. Such a
// cluster may have admitted the directory in which this one was then restored, so its record can
// name this cluster, too. The revision proves that the restore has taken effect here, and was not
// merely attempted by a member that has then joined the old cluster.
//
// A record with this cluster's history ID always stays. v0.9.0 has then written this cluster's data
// into that timeline, and leaving it would make a second branch.
func withoutLostClusters(meta catalog.Metadata, own []*catalog.OwnerRecord, lineage [16]byte, revision kv.Revision) []*catalog.OwnerRecord {
	lost := map[string]bool{}
	for _, c := range own {
		if !c.Split && revision >= c.Origin.Revision+command.BootstrapGap {
			for _, o := range meta.Ancestry(c.Timeline) {
				lost[o.Timeline] = true
			}
		}
	}
	return slices.DeleteFunc(own, func(c *catalog.OwnerRecord) bool {
		return lost[c.Timeline] && !slices.Contains(c.IdentityHashes, catalog.IdentityHash(lineage))
	})
}

// listCandidates lists the timelines of ownRecords. For the timeline that the member has used
// before, it omits the chunks that end before the log index from.
func (u *Uploader) listCandidates(ctx context.Context, meta catalog.Metadata, from uint64) (out []*candidateTimeline, err error) {
	own, remembered := u.ownRecords(meta), u.savedTimeline()
	unowned := remembered != "" && !meta.HasRecord(remembered) // the archive has lost the timeline's owner records
	if unowned {
		own = append(own, &catalog.OwnerRecord{Timeline: remembered, Origin: u.loadRestoreRecord().Origin})
	}
	for _, c := range own {
		x, after := &candidateTimeline{record: c}, from
		if c.Timeline != remembered {
			after = 0
		}
		if x.objects, err = u.reader.listTimeline(ctx, meta, c.Timeline, after, catalog.AnyIndex); err != nil {
			return nil, err
		}
		if c.Name != "" || x.objects.NewestObject() != nil {
			out = append(out, x)
		}
	}
	return out, nil
}

// committedLog returns this member's log up to its applied index.
func (u *Uploader) committedLog(complete bool) committedLog {
	return committedLog{log: u.cfg.Log, applied: u.cfg.State.State().Index, complete: complete}
}
