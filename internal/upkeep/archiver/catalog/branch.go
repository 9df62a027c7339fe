package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
)

// This file decides which timeline a restore reads. A branch is a timeline with data that no
// restored cluster has continued, and that no operator has retired.

// ErrNoData means that no cluster has ever used the archive, so it is safe to start an empty store.
var ErrNoData = fmt.Errorf("%w: it has no data", archive.ErrNoPoint)

// NoDataError returns the error for an archive without base backups and chunks. It is ErrNoData
// only if no cluster has acquired a timeline. A cluster that has acquired one may have acknowledged
// writes, and starting empty would hide their loss.
func (meta Metadata) NoDataError() error {
	names := strings.Join(meta.TimelinesWhere(func(name string) bool { return !meta.Retired[name] }), " ")
	if names == "" {
		return ErrNoData
	}
	return fmt.Errorf("%w: it has no data, although a cluster has begun to write there; if that cluster or its objects cannot come back, "+
		"allow an empty store with: replkv archive retire ARCHIVE %s", archive.ErrNoPoint, names)
}

// ContinuedTimelines returns the timelines that a restored cluster has replaced without losing any
// of their changes. A retired child continues its parent only if the child has a descendant that is
// not retired.
func (c *Catalog) ContinuedTimelines() map[*TimelineObjects]bool {
	continued, passed := map[*TimelineObjects]bool{}, map[string]bool{}
	for _, t := range c.Timelines {
		if c.Metadata.Retired[t.Name] {
			continue
		}
		for child := t.Name; child != "" && !passed[child]; child = c.Metadata.OriginOf(child).Timeline {
			passed[child] = true
			if parent := c.Find(c.Metadata.OriginOf(child).Timeline); parent != nil && c.Metadata.Continues(child, parent) {
				continued[parent] = true
			}
		}
	}
	return continued
}

// Branches returns the timelines with data that are neither continued by a restored cluster nor
// retired.
func (c *Catalog) Branches() []*TimelineObjects {
	continued := c.ContinuedTimelines()
	return slices.DeleteFunc(slices.Clone(c.Timelines), func(t *TimelineObjects) bool { return continued[t] || c.Metadata.Retired[t.Name] })
}

// isOrContinues reports whether t is the timeline named line, or continues that timeline through
// one or more restores.
func (c *Catalog) isOrContinues(t *TimelineObjects, line string) bool {
	child := t.Name
	for _, o := range c.Metadata.Ancestry(t.Name) {
		if child == line || o.FollowedTimeline == line {
			return true
		}
		if parent := c.Find(o.Timeline); parent != nil && !c.Metadata.Continues(child, parent) {
			return false
		}
		child = o.Timeline
	}
	return child == line
}

// SelectBranch returns the timeline that a restore from src reads. It fails if no timeline matches,
// or if several do.
func (c *Catalog) SelectBranch(src archive.Source) (*TimelineObjects, error) {
	branches := c.Branches()
	all := describeBranches(branches)
	if src.Timeline != "" && src.Continuations {
		branches = slices.DeleteFunc(branches, func(t *TimelineObjects) bool { return !c.isOrContinues(t, src.Timeline) })
	}
	switch named := c.Find(src.Timeline); {
	case len(c.Timelines) == 0 && !(src.Timeline != "" && src.Continuations):
		return nil, c.Metadata.NoDataError()
	case named != nil && !src.Continuations:
		return named, nil
	case named == nil && src.Timeline != "" && (!src.Continuations || len(branches) == 0):
		return nil, fmt.Errorf("%w: it has no timeline %q; %s", archive.ErrNoPoint, src.Timeline, all)
	case len(branches) == 0:
		return nil, fmt.Errorf("%w: the timeline %s has been retired", archive.ErrNoPoint, cmp.Or(named, Last(c.Timelines)).Name)
	}
	texts := []string{describeBranches(branches)}
	for _, other := range c.Metadata.ConcurrentWritersOf(branches[0].Name) {
		if c.Find(other) == nil && src.Timeline == "" {
			texts = append(texts, other+" ran beside "+branches[0].Name+", and has no base yet")
		}
	}
	if len(branches) == 1 && len(texts) == 1 {
		return branches[0], nil
	}
	for _, damaged := range c.Metadata.Damaged {
		texts = append(texts, damaged+" is damaged, and may have connected them")
	}
	return nil, fmt.Errorf("%w, so name the timeline to restore, or retire the others: %s", archive.ErrFork, strings.Join(texts, "; "))
}

func describeBranches(branches []*TimelineObjects) string {
	var texts []string
	for _, t := range branches {
		texts = append(texts, fmt.Sprintf("%s ends with %v", t.Name, t.NewestObject().Point()))
	}
	return cmp.Or(strings.Join(texts, "; "), "it has no branch")
}

// CheckTimelineExists returns an error unless the archive has data, an owner record or a marker for
// the named timeline.
func (c *Catalog) CheckTimelineExists(name string) error {
	known := c.Find(name) != nil || c.Metadata.Retired[name] || c.Metadata.HasRecord(name)
	for p := range c.Metadata.ConcurrentWriters {
		known = known || slices.Contains(p[:], name)
	}
	if !known {
		return fmt.Errorf("%w: the archive has no timeline %q; %s", kv.ErrInvalidArgument, name, describeBranches(c.Branches()))
	}
	return nil
}

// AutoRestoreSource returns the source from which an empty member restores automatically
// (archive.Config.RestoreEmpty).
func AutoRestoreSource(cfg archive.Config) archive.Source {
	return archive.Source{Bucket: cfg.Bucket, Cipher: cfg.Cipher, Timeline: cfg.Timeline, Continuations: true}
}
