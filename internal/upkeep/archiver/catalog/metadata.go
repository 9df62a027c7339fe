package catalog

import (
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
)

// This file derives the relations between timelines from an archive's owner records and markers. It
// does no I/O.

// These suffixes end the names of the markers in MetadataDir. They say that two timelines were
// written concurrently, that a timeline is retired, and that a child timeline continues its parent.
const concurrentSuffix, RetiredSuffix, ContinuedSuffix = ".rivals", ".retired", ".continued"

// endSuffix ends the name of the marker that endMarkerName describes.
const endSuffix = ".end"

// MarkerContent is the body of every marker object. Only a marker's name matters, but some servers
// refuse empty objects.
var MarkerContent = []byte("\n")

// TimelinePair contains the names of two timelines in sorted order.
type TimelinePair [2]string

func PairOf(a, b string) TimelinePair { return TimelinePair{min(a, b), max(a, b)} }

// ConcurrentMarkerName returns the name of the marker which records that the two timelines were
// written at the same time.
func (p TimelinePair) ConcurrentMarkerName() string {
	return MetadataDir + p[0] + "_" + p[1] + concurrentSuffix
}

func RetiredMarkerName(timeline string) string { return MetadataDir + timeline + RetiredSuffix }

func continuedMarkerName(parent, child string) string {
	return MetadataDir + parent + "_" + child + ContinuedSuffix
}

// Metadata is a listing of MetadataDir, together with the owner records in it that have been
// downloaded so far. It must not be modified once it is shared.
type Metadata struct {
	Listed            []archive.Object            // all objects in MetadataDir, sorted by name
	RecordObjects     map[string][]archive.Object // the objects that hold each timeline's owner records
	ConcurrentWriters map[TimelinePair]bool       // pairs of timelines that were written at the same time
	Retired           map[string]bool             // timelines that an operator has given up
	parents           map[string]string           // each timeline's parent, as far as the names of markers show it
	parentEnds        map[string]uint64           // see Link.End; by child, as far as the names of markers show it
	deletedChildren   []string                    // see forgetDeletedChildren
	// Historical contains the timelines that a restored cluster has continued, according to a
	// marker, and whose objects a restore of the newest data does not need. Their owner records are
	// downloaded only on demand, so that the cost of a start does not grow with the number of
	// earlier restores. Readers download all records if they find no plan. A marker does not count
	// if the child is retired or deleted, or was written concurrently. A historical timeline that grows is a
	// branch again (growth.go), and pruning leaves it alone.
	Historical map[string]bool
	current    []string // the result of CurrentTimelines

	Loaded       map[string]bool // the timelines whose owner records have been downloaded
	Records      []*OwnerRecord
	NewestRecord map[string]*OwnerRecord // the newest owner record of each timeline
	Damaged      []string                // the names of owner records that failed their integrity check
}

// SortByName sorts a listing, which an archive may return in any order.
func SortByName(listed []archive.Object) {
	slices.SortFunc(listed, func(a, b archive.Object) int { return strings.Compare(a.Name, b.Name) })
}

// ParseMetadata interprets the object names in a listing of MetadataDir. The result has no
// downloaded owner records yet.
func ParseMetadata(listed []archive.Object) Metadata {
	return parseMetadata(listed, func(string) bool { return false })
}

// WithData is ParseMetadata for a caller that also knows which timelines have data. It keeps the
// markers of children that have only lost their owner records. No record may have been downloaded.
func (meta Metadata) WithData(hasData func(timeline string) bool) Metadata {
	if !slices.ContainsFunc(meta.deletedChildren, hasData) {
		return meta
	}
	return parseMetadata(meta.Listed, hasData)
}

func parseMetadata(listed []archive.Object, hasData func(timeline string) bool) Metadata {
	SortByName(listed)
	meta := Metadata{Listed: listed, RecordObjects: make(map[string][]archive.Object, len(listed)/2), ConcurrentWriters: map[TimelinePair]bool{}, Retired: map[string]bool{},
		parents: make(map[string]string, len(listed)/2), parentEnds: map[string]uint64{}, Historical: make(map[string]bool, len(listed)/2), Loaded: map[string]bool{}, NewestRecord: map[string]*OwnerRecord{}}
	for _, o := range listed {
		suffix := path.Ext(o.Name)
		stem := strings.TrimSuffix(strings.TrimPrefix(o.Name, MetadataDir), suffix)
		switch one, other, _ := strings.Cut(stem, "_"); suffix {
		case concurrentSuffix:
			meta.ConcurrentWriters[PairOf(one, other)] = true
		case RetiredSuffix:
			meta.Retired[stem] = true
		case ContinuedSuffix:
			meta.parents[other] = one
		case endSuffix:
			meta.noteEnd(other)
		case ".json":
			meta.RecordObjects[one] = append(meta.RecordObjects[one], o)
		}
	}
	meta.forgetDeletedChildren(hasData)
	for child, parent := range meta.parents {
		if meta.markerCounts(parent, child) {
			meta.Historical[parent] = true
		}
	}
	meta.findCurrent()
	return meta
}

// forgetDeletedChildren drops the markers of children that pruning has deleted. Pruning deletes or
// retires a continued parent before its child. So a parent that is left has grown, and nothing but
// the child's absence shows that any longer. Releases up to v0.8.0 leave such markers.
func (meta *Metadata) forgetDeletedChildren(hasData func(timeline string) bool) {
	isParent := make(map[string]bool, len(meta.parents))
	for _, parent := range meta.parents {
		isParent[parent] = true
	}
	for child, parent := range meta.parents {
		if !meta.HasRecord(child) && !isParent[child] && !meta.Retired[parent] && !hasData(child) {
			delete(meta.parents, child)
			meta.deletedChildren = append(meta.deletedChildren, child)
		}
	}
}

// markerCounts reports whether a marker which says that child continues parent makes parent historical.
func (meta Metadata) markerCounts(parent, child string) bool {
	return !meta.Retired[child] && !meta.ConcurrentWriters[PairOf(child, parent)]
}

func (meta *Metadata) findCurrent() {
	meta.current = meta.TimelinesWhere(func(name string) bool { return !meta.Historical[name] })
}

// WithRecords returns a copy of the metadata that also has the downloaded owner records of further
// timelines.
func (meta Metadata) WithRecords(timelines []string, list []*OwnerRecord, damaged []string) Metadata {
	meta.Loaded = maps.Clone(meta.Loaded)
	meta.NewestRecord = maps.Clone(meta.NewestRecord)
	meta.ConcurrentWriters = maps.Clone(meta.ConcurrentWriters)
	meta.Records, meta.Damaged = slices.Concat(meta.Records, list), slices.Concat(meta.Damaged, damaged)
	for _, name := range timelines {
		meta.Loaded[name] = true
	}
	for _, c := range list {
		if newest := meta.NewestRecord[c.Timeline]; newest == nil || c.compare(newest) > 0 {
			meta.NewestRecord[c.Timeline] = c
		}
		if c.Split {
			meta.ConcurrentWriters[PairOf(c.Timeline, c.Origin.Timeline)] = true
		}
	}
	return meta
}

// WithOwnRecord returns the metadata plus an owner record that this member has just stored, which
// listings may not show yet.
func (meta Metadata) WithOwnRecord(c *OwnerRecord) Metadata {
	if meta.IncludesRecord(c) {
		return meta
	}
	return meta.WithRecords([]string{c.Timeline}, []*OwnerRecord{c}, nil)
}

// HasObject reports whether the listing contains the named object.
func (meta Metadata) HasObject(name string) bool {
	_, found := slices.BinarySearchFunc(meta.Listed, name, func(o archive.Object, name string) int { return strings.Compare(o.Name, name) })
	return found
}

// SameNames reports whether two listings have shown the same objects.
func (meta Metadata) SameNames(other Metadata) bool {
	return slices.EqualFunc(meta.Listed, other.Listed, func(a, b archive.Object) bool { return a.Name == b.Name })
}

// HasRecord reports whether the listing contains an owner record of the timeline, even a damaged
// one.
func (meta Metadata) HasRecord(timeline string) bool { return len(meta.RecordObjects[timeline]) > 0 }

// TimelinesWhere returns the sorted names of the timelines that have an owner record, and for which
// ok returns true.
func (meta Metadata) TimelinesWhere(ok func(timeline string) bool) (names []string) {
	for name := range meta.RecordObjects {
		if ok(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// CurrentTimelines returns the timelines that have an owner record, except those in Historical.
func (meta Metadata) CurrentTimelines() []string { return slices.Clone(meta.current) }

// UnlinkedTimelines returns the timelines whose parent is unknown or has no owner record, if there
// are several. One of them may descend from another, because uploads of markers can fail in any
// order. Only its owner record shows that.
func (meta Metadata) UnlinkedTimelines() []string {
	names := meta.TimelinesWhere(func(name string) bool { return !meta.HasRecord(meta.OriginOf(name).Timeline) })
	if len(names) < 2 {
		return nil
	}
	return names
}

// ActiveTimelines returns the result of CurrentTimelines without the timelines that an operator has
// retired.
func (meta Metadata) ActiveTimelines() []string {
	return slices.DeleteFunc(meta.CurrentTimelines(), func(name string) bool { return meta.Retired[name] })
}

// RecordsWithIdentity finds a cluster's own timelines. For each timeline, it returns the newest
// owner record that lists one of these identity hashes. The newest record comes first.
func (meta Metadata) RecordsWithIdentity(identities []string) (out []*OwnerRecord) {
	for _, c := range slices.Backward(slices.SortedStableFunc(slices.Values(meta.Records), (*OwnerRecord).compare)) {
		named := slices.ContainsFunc(identities, func(w string) bool { return slices.Contains(c.IdentityHashes, w) })
		if named && !slices.ContainsFunc(out, func(d *OwnerRecord) bool { return d.Timeline == c.Timeline }) {
			out = append(out, c)
		}
	}
	return out
}

// ConcurrentWritersOf returns the sorted names of the timelines that were written at the same time
// as this one, except retired ones.
func (meta Metadata) ConcurrentWritersOf(timeline string) (names []string) {
	for p := range meta.ConcurrentWriters {
		if i := slices.Index(p[:], timeline); i >= 0 && !meta.Retired[p[1-i]] {
			names = append(names, p[1-i])
		}
	}
	slices.Sort(names)
	return names
}

// OriginOf returns the point from which a timeline was restored, or zero if it was not restored. If
// its owner record has not been downloaded, the result comes from a marker, which says only that
// the timeline continues from the end of its parent.
func (meta Metadata) OriginOf(timeline string) Origin {
	if c := meta.NewestRecord[timeline]; c != nil {
		return c.Origin
	}
	if parent := meta.parents[timeline]; parent != "" {
		return Origin{Timeline: parent, Point: archive.Point{Revision: math.MaxInt64}}
	}
	return Origin{}
}

// Ancestry returns the point from which a timeline was restored, then the point from which its
// parent was restored, and so on.
func (meta Metadata) Ancestry(timeline string) (out []Origin) {
	for o := meta.OriginOf(timeline); o.Timeline != "" && len(out) < len(meta.Listed); o = meta.OriginOf(o.Timeline) {
		out = append(out, o)
	}
	return out
}

// descendsFrom reports whether a timeline is a child of the timeline from, or a more distant
// descendant.
func (meta Metadata) descendsFrom(timeline, from string) bool {
	for range meta.Listed { // bounded, because damaged owner records may form a cycle
		if timeline = meta.OriginOf(timeline).Timeline; timeline == "" || timeline == from {
			break
		}
	}
	return timeline != "" && timeline == from && len(meta.Listed) > 0
}

// children returns the timelines that were restored, or split off, directly from this one.
func (meta Metadata) children(timeline string) []string {
	isChild := func(name string) bool { return meta.OriginOf(name).Timeline == timeline }
	if meta.Historical[timeline] || meta.Retired[timeline] {
		return meta.TimelinesWhere(isChild)
	}
	// These children are current or unlinked, so their records have been downloaded.
	return slices.DeleteFunc(slices.Sorted(maps.Keys(meta.NewestRecord)), func(name string) bool { return !isChild(name) })
}

// hasHadLeader reports whether an elected leader has stored an owner record for the timeline. A
// record with term 0 was stored during an automatic restore, before any election, and may be left
// from an attempt that failed.
func (meta Metadata) hasHadLeader(timeline string) bool {
	c := meta.NewestRecord[timeline]
	return c == nil || c.Term > 0
}

// Descendants returns the children of a timeline, and those of its further descendants that are not
// historical. It omits timelines whose cluster never had a leader. The descendants have replaced
// the timeline, unless its cluster still runs.
func (meta Metadata) Descendants(timeline string) []string {
	if len(meta.children(timeline)) == 0 {
		return nil
	}
	return meta.TimelinesWhere(func(name string) bool {
		return meta.hasHadLeader(name) && (meta.OriginOf(name).Timeline == timeline || (!meta.Historical[name] && meta.descendsFrom(name, timeline)))
	})
}

// Successor returns the timeline of a restored cluster that has replaced the cluster of t, or "".
// If t has no data, the successor is not a child of t: the later restore has skipped t, and has
// started from t's parent again.
func (meta Metadata) Successor(t *TimelineObjects) string {
	if t.NewestObject() == nil {
		own := meta.recordStoredAt(t.Name)
		for _, name := range meta.ActiveTimelines() {
			if name != t.Name && meta.recordStoredAt(name).After(own) && meta.descendsFrom(name, t.Origin.Timeline) {
				return name
			}
		}
		return ""
	}
	for _, child := range meta.children(t.Name) {
		overtaken := !meta.hasHadLeader(child) && meta.recordStoredAt(t.Name).After(meta.recordStoredAt(child))
		if !meta.Retired[child] && meta.Continues(child, t) && !overtaken {
			return child
		}
	}
	return ""
}

// HasNewerRestoreAttempt reports whether an automatic restore has acquired a child of the timeline
// since the timeline's own newest owner record, has elected no leader, and is not retired. The
// timeline's leader then stores its record again, to show that it has not been replaced.
func (meta Metadata) HasNewerRestoreAttempt(timeline string) bool {
	return slices.ContainsFunc(meta.children(timeline), func(child string) bool {
		return !meta.Retired[child] && !meta.hasHadLeader(child) && !meta.recordStoredAt(timeline).After(meta.recordStoredAt(child))
	})
}

// recordStoredAt returns when the newest owner record of a timeline was stored, by the bucket's
// clock. It is zero if there is none.
func (meta Metadata) recordStoredAt(timeline string) (at time.Time) {
	for _, o := range meta.RecordObjects[timeline] {
		if o.Modified.After(at) {
			at = o.Modified
		}
	}
	return at
}

// IncludesRecord reports whether the owner record c, or a newer one of the same timeline, has been
// listed and downloaded.
func (meta Metadata) IncludesRecord(c *OwnerRecord) bool {
	newest := meta.NewestRecord[c.Timeline]
	return newest != nil && newest.compare(c) >= 0
}

// Continues reports whether the timeline child has replaced t: it was restored from t with all of
// t's changes, and the two were not written concurrently.
func (meta Metadata) Continues(child string, t *TimelineObjects) bool {
	o := meta.OriginOf(child)
	return o.Timeline == t.Name && t.newestRevision() <= o.Revision && !meta.ConcurrentWriters[PairOf(child, t.Name)]
}

// sharedWithConcurrentWriter reports whether a descendant of the timeline was written at the same
// time as the timeline itself. The timeline's objects then also hold the history of that other
// cluster.
func (meta Metadata) sharedWithConcurrentWriter(timeline string) bool {
	return slices.ContainsFunc(meta.ConcurrentWritersOf(timeline), func(other string) bool { return meta.descendsFrom(other, timeline) })
}

// NewTimelineObjects returns an empty TimelineObjects with the facts from the timeline's owner
// records. The caller adds the listed objects.
func (meta Metadata) NewTimelineObjects(timeline string) *TimelineObjects {
	t := &TimelineObjects{Name: timeline, Origin: meta.OriginOf(timeline), Checksums: map[string]*Object{}, Unusable: map[string]bool{}, disowned: map[uint64]bool{},
		listsSizes: slices.ContainsFunc(meta.RecordObjects[timeline], func(o archive.Object) bool { return o.Size > 0 })}
	if c := meta.NewestRecord[timeline]; c != nil {
		t.firstRevision = c.FirstRevision
	}
	for _, c := range meta.Records {
		if c.Origin.Timeline == timeline {
			for _, fingerprint := range c.DisownedFingerprints {
				t.disowned[fingerprint] = true
			}
		}
	}
	return t
}

// retentionOf returns the retention that was last recorded for a timeline, or zero.
func (meta Metadata) retentionOf(timeline string) time.Duration {
	var newest *OwnerRecord
	for _, c := range meta.Records {
		if c.Timeline == timeline && c.Retention != 0 && (newest == nil || c.compare(newest) > 0) {
			newest = c
		}
	}
	if newest == nil {
		return 0
	}
	return newest.Retention
}

// RestoreCandidates returns the active timelines that a restore might read if it is asked for the
// newest continuation of the timeline named line. If line is "", it returns all active timelines.
func (meta Metadata) RestoreCandidates(line string) []string {
	return slices.DeleteFunc(meta.ActiveTimelines(), func(name string) bool {
		return line != "" && name != line && meta.OriginOf(name).FollowedTimeline != line && !meta.descendsFrom(name, line)
	})
}
