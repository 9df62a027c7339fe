package catalog

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
)

// TimelineObjects holds the base backups and log chunks of one timeline that a bucket listing has
// returned.
type TimelineObjects struct {
	Name          string
	Bases, Chunks []*Object // sorted by name, and so by log index
	// Checksums has the base backups that have a checksum object, by name. The backup itself may
	// have been lost.
	Checksums      map[string]*Object
	Unusable       map[string]bool // the names of objects that plans must not use
	disowned       map[uint64]bool // fingerprints of objects to ignore; see OwnerRecord.DisownedFingerprints
	Bytes          int64
	SuspectUpTo    uint64   // base backups up to this log index may contain a wrong value
	suspectIndexes []uint64 // the indexes in all markers of suspect backups; SuspectUpTo is the highest
	listsSizes     bool     // the bucket reports sizes, so a size of 0 means an empty object

	// These fields come from the timeline's owner record.
	Origin        Origin
	firstRevision kv.Revision
	// ParentPlan restores the parent timeline up to the point where this one branches off. It is
	// nil if there is no such plan. Catalog.LinkTimelines sets it.
	ParentPlan *Plan
}

// Add records one object of a bucket listing. It ignores names that it cannot parse.
func (c *TimelineObjects) Add(listed archive.Object) error {
	if stem, ok := strings.CutSuffix(listed.Name, SuspectSuffix); ok {
		index, _ := strconv.ParseUint(path.Base(stem), 10, 64)
		c.SuspectUpTo, c.suspectIndexes = max(c.SuspectUpTo, index), append(c.suspectIndexes, index)
		return nil
	}
	name, isChecksum := strings.CutSuffix(listed.Name, ChecksumSuffix)
	listed.Name = name
	o := ParseObject(listed)
	switch {
	case o == nil || c.disowned[o.Fingerprint]:
		return nil
	case isChecksum:
		c.Checksums[name], c.listsSizes = o, c.listsSizes || o.Size > 0
	case o.Kind == Base:
		c.Bases = append(c.Bases, o)
	default:
		c.Chunks = append(c.Chunks, o)
	}
	c.Bytes += listed.Size
	return nil
}

// Sort orders the base backups and chunks. Call it after the last Add, because some servers do not
// list in the order of names.
func (c *TimelineObjects) Sort() {
	for _, list := range [][]*Object{c.Bases, c.Chunks} {
		slices.SortFunc(list, func(a, b *Object) int { return cmp.Compare(a.Name, b.Name) })
	}
}

// ExcludeEmpty marks objects of size 0 as unusable, because they have lost their content. It does
// nothing if the bucket reports no sizes.
func (c *TimelineObjects) ExcludeEmpty() {
	for _, o := range slices.Concat(c.Bases, c.Chunks) {
		if c.listsSizes && o.Size == 0 {
			c.Unusable[o.Name] = true
		}
	}
}

// Last returns the last element of list, or nil if list is empty.
func Last[T any](list []*T) *T {
	if len(list) == 0 {
		return nil
	}
	return list[len(list)-1]
}

// UsableBases returns the base backups that have a checksum and are not marked as unusable, oldest
// first.
func (c *TimelineObjects) UsableBases() []*Object {
	return slices.DeleteFunc(slices.Clone(c.Bases), func(o *Object) bool { return c.Checksums[o.Name] == nil || c.Unusable[o.Name] })
}

// BaseUpTo returns the newest usable base backup whose log index is at most index, or nil.
func (c *TimelineObjects) BaseUpTo(index uint64) *Object {
	return Last(slices.DeleteFunc(c.UsableBases(), func(o *Object) bool { return o.Index > index }))
}

// startingPoints returns the objects at which a replay of this timeline's chunks can begin, oldest
// first. These are the usable base backups, preceded by a VirtualBase if the parent timeline can be
// restored up to the branch point.
func (c *TimelineObjects) startingPoints() []*Object {
	if c.ParentPlan == nil {
		return c.UsableBases()
	}
	j := &Object{Timeline: c.Name, Kind: VirtualBase, Name: "the origin of " + c.Name, FirstIndex: c.Origin.BranchPoint.Index, Index: c.Origin.BranchPoint.Index,
		Fingerprint: c.Origin.BranchPoint.Fingerprint, Revision: c.Origin.Revision, At: Nanos(c.Origin.Time)}
	return append([]*Object{j}, c.UsableBases()...)
}

// NewestObject returns the chunk or verified base backup with the highest log index, or nil if the
// timeline has had no data. It may return a backup of which only the checksum is left.
func (c *TimelineObjects) NewestObject() *Object {
	furthest := Last(c.Chunks)
	for _, o := range c.Checksums {
		if furthest == nil || o.Index > furthest.Index {
			furthest = o
		}
	}
	return furthest
}

// RestorableRange is a part of a timeline without gaps in the log, so that every point in it can be
// restored. It begins with a base backup, or at the point where the timeline branches off its
// parent.
type RestorableRange struct {
	bases         []*Object
	chunks        []*Object   // each ends later than the previous one, with no entry missing between them
	firstRevision kv.Revision // of the whole timeline; 0 if unknown
}

func (s *RestorableRange) LastObject() *Object { return cmp.Or(Last(s.chunks), Last(s.bases)) }

// Span returns the oldest and the newest point that can be restored from the range.
func (s *RestorableRange) Span() archive.Span {
	from := s.bases[0].Point()
	if s.bases[0].Kind == VirtualBase && len(s.chunks) > 0 {
		// A restored cluster skips revisions, so those between the origin and its first revision
		// have never existed.
		o := s.chunks[0]
		from = archive.Point{Revision: min(cmp.Or(s.firstRevision, o.Revision), o.Revision), Time: o.Earliest.Time()}
	}
	return archive.Span{From: from, To: s.LastObject().Point()}
}

// RestorableRanges returns the parts of the timeline that have no gaps and can be restored, oldest
// first.
func (c *TimelineObjects) RestorableRanges() (out []*RestorableRange) {
	chunks := slices.DeleteFunc(slices.Clone(c.Chunks), func(o *Object) bool { return c.Unusable[o.Name] })
	slices.SortStableFunc(chunks, func(a, b *Object) int { return cmp.Compare(a.FirstIndex, b.FirstIndex) })
	for _, b := range c.startingPoints() {
		if s := Last(out); s != nil && b.Index <= s.LastObject().Index {
			s.bases = append(s.bases, b)
			continue
		}
		s := &RestorableRange{bases: []*Object{b}, firstRevision: c.firstRevision}
		for {
			var next *Object
			for end := s.LastObject().Index; len(chunks) > 0 && chunks[0].FirstIndex <= end+1; chunks = chunks[1:] {
				if o := chunks[0]; o.Index > end && (next == nil || o.Index > next.Index) {
					next = o
				}
			}
			if next == nil {
				break
			}
			s.chunks = append(s.chunks, next)
		}
		out = append(out, s)
	}
	if len(out) > 0 && c.NewestObject() != nil && out[0].LastObject().Kind == VirtualBase {
		// The first range is only the branch point, and contains no object of this timeline.
		return out[1:]
	}
	return out
}

// newestRevision returns the revision at the end of the timeline's newest object, or 0 if it has
// none.
func (c *TimelineObjects) newestRevision() kv.Revision { return c.NewestObject().Point().Revision }

// DescribeMissing says which missing object keeps a restore from reaching the end of the timeline,
// or returns "" if the end can be reached. It does not report gaps in the middle, because those
// also arise when the raft log is truncated before it has been uploaded.
func (c *TimelineObjects) DescribeMissing(ranges []*RestorableRange) string {
	furthest, newest := c.NewestObject(), Last(ranges)
	switch {
	case furthest == nil || (newest != nil && newest.LastObject().Index >= furthest.Index):
		return ""
	case furthest.Kind == Base:
		return furthest.Name + " is missing"
	case newest == nil && c.Origin.HasBranchPoint() && c.ParentPlan == nil && len(c.Checksums) == 0:
		return fmt.Sprintf("the timeline %s lacks %v, from which %s goes on", c.Origin.Timeline, c.Origin.Point, c.Name)
	case newest == nil && c.ParentPlan != nil && len(c.Checksums) == 0:
		return fmt.Sprintf("the object before %s is missing or unusable", Last(c.Chunks).Name)
	case newest == nil:
		return fmt.Sprintf("the base before %s is missing", c.Chunks[0].Name)
	}
	end := newest.LastObject()
	next := c.Chunks[slices.IndexFunc(c.Chunks, func(o *Object) bool { return o.Index > end.Index })]
	if c.Unusable[next.Name] && next.Size == 0 {
		return next.Name + " is empty"
	}
	return fmt.Sprintf("the object after %s is missing, which had the log entries %d to %d", end.Name, end.Index+1, next.FirstIndex-1)
}

// clockJumpTolerance is how far the timestamps of log entries may step backwards without being
// reported as a clock jump. The clocks of successive leaders always differ a little.
const clockJumpTolerance = time.Second

// ClockJumps returns the points at which the timestamps of the timeline's log entries step
// backwards.
func (c *TimelineObjects) ClockJumps() (jumps []archive.ClockJump) {
	var before *Object
	for _, s := range c.RestorableRanges() {
		if first := s.bases[0]; before != nil && time.Duration(before.At-first.At) > clockJumpTolerance {
			jumps = append(jumps, archive.ClockJump{Before: first.Revision, Back: time.Duration(before.At - first.At)})
		}
		for _, o := range s.chunks {
			if o.MaxClockStepBack > clockJumpTolerance {
				jumps = append(jumps, archive.ClockJump{Before: o.Revision, Back: o.MaxClockStepBack})
			}
		}
		before = s.LastObject()
	}
	return jumps
}

// Objects returns the timeline's usable base backups, followed by all of its chunks.
func (c *TimelineObjects) Objects() []*Object { return slices.Concat(c.UsableBases(), c.Chunks) }
