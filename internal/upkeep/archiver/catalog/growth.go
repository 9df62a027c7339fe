package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/replkv/replkv/kv"
)

// This file decides whether a historical timeline has grown past the point that its child
// continues. That happens if its cluster was still running when it was marked. The child's owner
// record has that point, but a start cannot afford a request for each earlier run. So the names of
// objects rule out growth where they can.

// Extent summarizes the names of a timeline's base backups and chunks, in any order.
type Extent struct {
	// Partial is true if a listing has skipped chunks after those that were added.
	Partial bool

	oldest      *Object     // has the lowest FirstIndex
	last        uint64      // the highest Index
	revision    kv.Revision // the highest one
	revisionSet uint64      // the lowest Index of an object that has that revision
}

// Add records an object, unless that is nil.
func (e *Extent) Add(o *Object) {
	if o == nil {
		return
	}
	if e.oldest == nil || o.FirstIndex < e.oldest.FirstIndex || (o.FirstIndex == e.oldest.FirstIndex && o.Kind == Chunk) {
		e.oldest = o
	}
	e.last = max(e.last, o.Index)
	if o.Revision > e.revision || (o.Revision == e.revision && o.Index < e.revisionSet) {
		e.revision = o.Revision
		e.revisionSet = o.Index
	}
}

// Link is a historical timeline, and the child that has continued it according to a marker.
type Link struct {
	Parent, Child string
	// End is the index of an entry with the parent's last revision, as the child has restored it. It
	// is 0 if no name shows it.
	End    uint64
	Extent Extent // of the parent
}

// Links returns the links of the historical timelines that have data, and are not retired.
//
// A child with a branch point begins with the chunk that follows it. Any other child begins with a
// base backup, and has a marker with its parent's end. A child without its first chunks gives an End
// that is too high, and might hide growth. So pruning first deletes the outgrownMarkers.
func (meta Metadata) Links(extents map[string]Extent) (links []Link) {
	for _, child := range slices.Sorted(maps.Keys(meta.parents)) {
		parent := meta.parents[child]
		if !meta.markerCounts(parent, child) || meta.Retired[parent] || extents[parent].oldest == nil {
			continue
		}
		l := Link{Parent: parent, Child: child, End: meta.parentEnds[child], Extent: extents[parent]}
		if first := extents[child].oldest; l.End == 0 && first != nil && first.Kind == Chunk {
			l.End = first.FirstIndex - 1
		}
		links = append(links, l)
	}
	return links
}

// Unchanged reports whether the names prove that the parent has no revision after End. Its Extent
// must include all chunks from End on.
func (l *Link) Unchanged() bool { return l.Extent.revisionSet <= l.End && l.End <= l.Extent.last }

// FirstUnseen returns the log index from which the parent's chunks must be added to a partial
// Extent, before HasGrown can compare it with the child's origin.
func (l *Link) FirstUnseen(o Origin) uint64 { return max(o.BranchPoint.Index, l.Extent.last) }

// HasGrown reports whether the parent has a revision after the child's origin.
func (l *Link) HasGrown(o Origin) bool { return l.Extent.revision > o.Revision }

// WithoutMarkers returns a copy of the metadata in which the parents of these links are current.
// The owner records of both ends of each link must be downloaded next.
func (meta Metadata) WithoutMarkers(links []Link) Metadata {
	meta.Historical = maps.Clone(meta.Historical)
	for _, l := range links {
		delete(meta.Historical, l.Parent)
	}
	meta.findCurrent()
	return meta
}

// outgrownMarkers returns the markers between child and its parent, if the parent has grown since.
// child may be nil.
func (c *Catalog) outgrownMarkers(child *TimelineObjects) []string {
	if child == nil {
		return nil
	}
	meta, parent := c.Metadata, c.Find(child.Origin.Timeline)
	if parent == nil || meta.Retired[parent.Name] || parent.newestRevision() <= child.Origin.Revision {
		return nil
	}
	var names []string
	for _, o := range meta.Listed {
		if o.Name == continuedMarkerName(parent.Name, child.Name) || o.Name == endMarkerName(parent.Name, child.Name, meta.parentEnds[child.Name]) {
			names = append(names, o.Name)
		}
	}
	return names
}

// endMarkerName returns the name of the marker which says at which log index the parent had ended
// when the child was found to continue it.
func endMarkerName(parent, child string, index uint64) string {
	return fmt.Sprintf("%s%s_%s_%d%s", MetadataDir, parent, child, index, endSuffix)
}

// noteEnd records the part of such a name that follows the parent. If there are several markers, the
// parent has logged entries without a revision in between.
func (meta Metadata) noteEnd(childAndIndex string) {
	child, digits, _ := strings.Cut(childAndIndex, "_")
	if index, err := strconv.ParseUint(digits, 10, 64); err == nil {
		meta.parentEnds[child] = min(index, cmp.Or(meta.parentEnds[child], index))
	}
}
