package catalog

import (
	"math"
	"slices"
	"strings"
	"time"
)

// This file applies the retention policy. It decides which objects a leader deletes from the
// archive, and which timelines it marks as historical. timeline/prune.go carries that out.

// QuietPeriod is how long the archive must show no activity of a running cluster before empty
// members restore from it automatically.
const QuietPeriod = 30 * time.Second

// maxUnverifiedBaseAge is how long pruning keeps a base backup without a checksum, because its
// uploader may still be verifying it.
const maxUnverifiedBaseAge = 24 * time.Hour

// PruneActions are the changes that one round of pruning makes to an archive, in the order of the
// fields. That order never leaves a base backup whose chunks have been deleted, even if pruning is
// interrupted.
type PruneActions struct {
	// Markers and Delete are the names of the markers to create, and of the objects to delete.
	Markers     []string
	Delete      []string
	Truncations []Truncation
	Keep        map[string]bool // the names of objects that the truncations must not delete
}

// Truncation deletes the objects of a timeline that the base backup at Index makes unnecessary, and
// then the objects named in DeleteLast.
type Truncation struct {
	*TimelineObjects
	Index      uint64
	DeleteLast []string
}

// PruneInput contains the facts from which Actions decides what a leader prunes from the archive.
type PruneInput struct {
	// Catalog contains the current timelines, the ancestors needed to restore their newest data,
	// and the oldest ancestors of the leader's own timeline.
	Catalog         *Catalog
	OwnRecord       *OwnerRecord
	OwnRecordListed bool // the bucket's listing already includes OwnRecord
	// NeededPlans has the plan that restores the newest data of each current timeline.
	NeededPlans []*Plan
	Retention   time.Duration // negative to keep everything
	Now         time.Time
}

// Actions keeps the newest verified base backup that is older than the retention, and deletes the
// objects before it. That includes the ancestors that the leader's timeline continues, but those
// are kept for the longest retention that any of them has recorded. It never deletes another branch
// or the objects which that branch needs, because they may be the only copy of another cluster's
// data.
//
// The retention counts back from the newest upload, and long gaps between uploads count only in
// part (age.go). A timeline that records no retention, like those of v0.1.0, is never pruned by a
// successor.
func (e *PruneInput) Actions() (out PruneActions) {
	meta, tip := e.Catalog.Metadata, e.Catalog.Find(e.OwnRecord.Timeline)
	if tip == nil || !meta.mayPrune(tip.Name) {
		return out
	}
	out.Markers = e.Catalog.leaderMarkers(tip)
	if e.Retention < 0 {
		return out
	}
	// The member's clock and the bucket's must agree that a base backup is old, so that one clock
	// that is far ahead deletes nothing.
	now := e.Now
	if written := tip.NewestObject().Modified; written.Before(now) {
		now = written
	}
	out.Delete, out.Keep = e.obsoleteRecords(), e.neededObjects()
	for _, o := range tip.Bases {
		if tip.Checksums[o.Name] == nil && o.Modified.Before(now.Add(-maxUnverifiedBaseAge)) {
			out.Delete = append(out.Delete, o.Name)
		}
	}
	ancestors, longest := e.prunedTogether(tip), e.Retention
	out.Delete = append(out.Delete, e.Catalog.outgrownMarkers(Last(ancestors))...)
	for _, t := range ancestors[1:] {
		if t != nil {
			longest = max(longest, meta.retentionOf(t.Name))
		}
	}
	ages := e.Catalog.baseAges(tip)
	e.truncateAncestors(&out, ancestors, expiry{now: now, ages: ages, retention: longest})
	own := expiry{now: now, ages: ages, retention: e.Retention}
	if b := own.newestExpiredBase(tip); b != nil && longest > e.Retention {
		out.Truncations = append(out.Truncations, Truncation{TimelineObjects: tip, Index: b.Index})
	}
	return out
}

// mayPrune reports whether a timeline's cluster may mark and delete its history.
func (meta Metadata) mayPrune(timeline string) bool {
	return !meta.Retired[timeline] && !meta.sharedWithConcurrentWriter(timeline)
}

// leaderMarkers is HistoricalMarkers for the leader of tip, which never marks tip's parent. The
// parent's cluster may still be running, and a marker would hide its last uploads from the checks
// every few seconds, and from restores of v0.8.0. The timelines that the parent needs stay unmarked
// too, so readers list them all at once.
func (c *Catalog) leaderMarkers(tip *TimelineObjects) []string {
	p := PlanNewest(tip)
	parent := c.Find(tip.Origin.Timeline)
	if p != nil && p.Parent == nil && parent != nil && c.Metadata.Continues(tip.Name, parent) {
		p = PlanNewest(parent)
	}
	return c.HistoricalMarkers(p)
}

// HistoricalMarkers returns the names of the markers to create for the ancestors that p does not
// need, oldest first. The markers let readers skip these timelines. p restores the newest data of a
// timeline, or is nil.
func (c *Catalog) HistoricalMarkers(p *Plan) (markers []string) {
	meta := c.Metadata
	if p == nil || !meta.mayPrune(p.Timeline.Name) {
		return nil
	}
	child := p.FirstStage().Timeline.Name
	for _, o := range meta.Ancestry(child) {
		if !meta.Historical[o.Timeline] {
			parent := c.Find(o.Timeline)
			if parent == nil || meta.Retired[child] || !meta.Continues(child, parent) {
				break
			}
			markers = append(markers, continuedMarkerName(parent.Name, child))
			if !o.HasBranchPoint() { // so the child's names do not show what it continues
				markers = append(markers, endMarkerName(parent.Name, child, parent.NewestObject().Index))
			}
		}
		child = o.Timeline
	}
	slices.Reverse(markers)
	return markers
}

// obsoleteRecords returns the names of the owner records to delete: the older records of the
// leader's timeline, and those of earlier restores that never uploaded any data. If the cluster of
// such a restore still has a leader, that leader stores its record again.
func (e *PruneInput) obsoleteRecords() (names []string) {
	meta, own := e.Catalog.Metadata, e.OwnRecord.Timeline
	cutoff := meta.recordStoredAt(own).Add(-QuietPeriod)
	if !e.OwnRecordListed {
		return nil
	}
	for _, c := range meta.Records {
		t := e.Catalog.Listed[c.Timeline]
		related := (c.Origin.Timeline == own || meta.descendsFrom(own, c.Origin.Timeline)) && !meta.descendsFrom(own, c.Timeline)
		unused := t != nil && t.NewestObject() == nil && len(t.Bases) == 0 && !c.Split && related && meta.recordStoredAt(c.Timeline).Before(cutoff)
		if unused || (c.Timeline == own && c.compare(e.OwnRecord) < 0) {
			names = append(names, c.Name)
		}
	}
	for _, name := range meta.Damaged {
		if strings.HasPrefix(name, MetadataDir+own+"_") && name != e.OwnRecord.Name {
			names = append(names, name)
		}
	}
	return names
}

// neededObjects returns the names of the objects that pruning must keep. They restore the newest
// data of the leader's timeline, or of a current timeline that is not its ancestor.
func (e *PruneInput) neededObjects() map[string]bool {
	names := map[string]bool{}
	for _, p := range e.NeededPlans {
		if name := p.Timeline.Name; name == e.OwnRecord.Timeline || !e.Catalog.Metadata.descendsFrom(e.OwnRecord.Timeline, name) {
			for _, o := range p.Objects() {
				names[o.Name] = true
			}
		}
	}
	return names
}

// prunedTogether returns tip and those of its ancestors to which its leader applies the retention,
// newest first. An element is nil for a historical timeline whose objects have not been listed.
//
// These timelines are pruned together, because a deleted timeline between two others would look
// like a fork.
func (e *PruneInput) prunedTogether(tip *TimelineObjects) []*TimelineObjects {
	meta := e.Catalog.Metadata
	ancestors := []*TimelineObjects{tip}
	child := tip.Name
	for _, o := range meta.Ancestry(tip.Name) {
		t := e.Catalog.Listed[o.Timeline]
		unlisted := t == nil && !meta.Historical[o.Timeline]
		mustStay := t != nil && (!meta.Continues(child, t) || meta.retentionOf(t.Name) <= 0)
		if meta.sharedWithConcurrentWriter(o.Timeline) || unlisted || mustStay {
			break
		}
		ancestors, child = append(ancestors, t), o.Timeline
	}
	return ancestors
}

// baseOlderThan returns the newest usable base backup that is older than cutoff by both the
// bucket's clock and the leader's, or nil.
func (c *TimelineObjects) baseOlderThan(cutoff time.Time) *Object {
	return Last(slices.DeleteFunc(c.UsableBases(), func(o *Object) bool { return !o.olderThan(cutoff) }))
}

func (o *Object) olderThan(cutoff time.Time) bool {
	return !o.Modified.After(cutoff) && !o.At.Time().After(cutoff)
}

// truncateAncestors adds the truncations that delete everything before the newest base backup that
// has expired. It deletes the oldest timelines first, because a missing timeline in the
// middle would look like a fork.
func (e *PruneInput) truncateAncestors(out *PruneActions, ancestors []*TimelineObjects, x expiry) {
	// A timeline that was not listed may have to stay, and then needs a base backup before it.
	for j, t := range slices.Backward(ancestors) {
		if t == nil {
			ancestors = ancestors[j+1:]
			break
		}
	}
	i := slices.IndexFunc(ancestors, func(t *TimelineObjects) bool { return x.newestExpiredBase(t) != nil })
	if i < 0 {
		return
	}
	meta := e.Catalog.Metadata
	for j := len(ancestors) - 1; j > i; j-- {
		t := ancestors[j]
		// An older ancestor may be kept, for example because its retention is unknown. It would
		// count as a branch again once its child is deleted, so it is retired.
		if j == len(ancestors)-1 {
			stranded, known := e.Catalog.orphanedAncestors(t.Name)
			if !known {
				break
			}
			for _, name := range stranded {
				out.Markers = append(out.Markers, RetiredMarkerName(name))
			}
		}
		whole := Truncation{TimelineObjects: t, Index: math.MaxUint64}
		if !t.hasAnyOf(out.Keep) {
			whole.DeleteLast = meta.objectNamesOf(t.Name, out.Markers)
		} else if !meta.Retired[t.Name] {
			out.Markers = append(out.Markers, RetiredMarkerName(t.Name))
		}
		out.Truncations = append(out.Truncations, whole)
	}
	out.Truncations = append(out.Truncations, Truncation{TimelineObjects: ancestors[i], Index: x.newestExpiredBase(ancestors[i]).Index})
}

func (c *TimelineObjects) hasAnyOf(keep map[string]bool) bool {
	for name := range keep {
		if strings.HasPrefix(name, c.Name+"/") {
			return true
		}
	}
	return false
}

// objectNamesOf returns what to delete from MetadataDir along with a timeline: first the markers
// that make it historical, including those in newMarkers, and then its owner records. The records
// come last, because later rounds of pruning find the markers only through them.
func (meta Metadata) objectNamesOf(timeline string, newMarkers []string) (names []string) {
	names = slices.Clone(newMarkers)
	for _, o := range meta.Listed {
		names = append(names, o.Name)
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, MetadataDir+timeline+"_") || (!strings.HasSuffix(name, ContinuedSuffix) && !strings.HasSuffix(name, endSuffix))
	})
	for _, c := range meta.Records {
		if c.Timeline == timeline {
			names = append(names, c.Name)
		}
	}
	return names
}

// BaseNames returns the names of the objects that the truncation deletes among the base backups, in
// order: the checksums, the backups, and the markers that call those backups suspect.
func (c Truncation) BaseNames(keep map[string]bool) (names []string) {
	for _, o := range c.Checksums {
		if o.Index < c.Index && !keep[o.Name] {
			names = append(names, o.Name+ChecksumSuffix)
		}
	}
	slices.Sort(names)
	for _, o := range c.Bases {
		if o.Index < c.Index && !keep[o.Name] {
			names = append(names, o.Name)
		}
	}
	for _, index := range c.suspectIndexes {
		if index < c.Index {
			names = append(names, SuspectMarkerName(c.Name, index))
		}
	}
	return names
}
