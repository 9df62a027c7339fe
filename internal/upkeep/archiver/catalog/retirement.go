package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/replkv/replkv/kv"
)

// This file decides which further timelines are retired together with those that an operator names.
// Retiring a timeline makes its parent a branch again. That is right if the retired timeline is a
// test restore of production. It is wrong if the parent is the same cluster before an automatic
// restore, so such parents are retired too.

// continuedParent returns the parent of the timeline child if child has replaced it with all of its
// changes, or "".
func (c *Catalog) continuedParent(child string) string {
	name := c.Metadata.OriginOf(child).Timeline
	if parent := c.Find(name); (parent != nil && c.Metadata.Continues(child, parent)) || (c.Listed[name] == nil && c.Metadata.Historical[name]) {
		return name
	}
	return ""
}

// predecessors returns the unbroken chain of ancestors that a timeline continues, newest first.
// With selfOnly, the chain ends at the first restore that was not automatic.
func (c *Catalog) predecessors(name string, selfOnly bool) (names []string) {
	for _, o := range c.Metadata.Ancestry(name) {
		if name = c.continuedParent(name); name == "" || (selfOnly && !o.AutoRestored) {
			break
		}
		names = append(names, name)
	}
	return names
}

// continuedAncestors returns all ancestors that their child continues. Unlike predecessors, and
// like ContinuedTimelines, it does not stop at an ancestor that was restored to an earlier point
// than its end.
func (c *Catalog) continuedAncestors(name string) (names []string) {
	for _, o := range c.Metadata.Ancestry(name) {
		if c.continuedParent(name) != "" {
			names = append(names, o.Timeline)
		}
		name = o.Timeline
	}
	return names
}

// Retirement lists the further timelines that are affected when an operator retires some.
type Retirement struct {
	// Earlier are the timelines that the same clusters wrote before they restored themselves
	// automatically. They are retired too. Children come before their parents.
	Earlier []string
	// Undecided are the ancestors that become additional branches, and their predecessors. They are
	// not retired, because only the operator knows which cluster they belong to.
	Undecided []string
}

// Retire computes the effect of retiring the named timelines. It fails if a name is unknown, or if
// nothing would be left to restore.
func (c *Catalog) Retire(names []string) (r Retirement, err error) {
	after := *c
	after.Metadata.Retired = maps.Clone(c.Metadata.Retired)
	retired := after.Metadata.Retired
	for _, name := range names {
		if err := c.CheckTimelineExists(name); err != nil {
			return r, err
		}
		retired[name] = true
	}
	if len(c.Timelines) > 0 && len(after.Branches()) == 0 {
		return r, fmt.Errorf("%w: no branch would be left to restore; if another cluster has just begun one, wait for its first base", kv.ErrInvalidArgument)
	}
	remaining := slices.DeleteFunc(c.Branches(), func(t *TimelineObjects) bool { return retired[t.Name] })
	if len(remaining) == 0 { // the operator wants a parent timeline to be the branch again
		return r, nil
	}
	// Keep the predecessors of the remaining branches, and of restored clusters that have uploaded
	// nothing yet.
	var kept []string
	for _, name := range c.Metadata.TimelinesWhere(func(name string) bool {
		return !retired[name] && ((c.Find(name) == nil && c.Metadata.hasHadLeader(name)) || slices.Contains(remaining, c.Find(name)))
	}) {
		kept = append(kept, c.predecessors(name, false)...)
	}
	for _, name := range names {
		for _, earlier := range c.predecessors(name, true) {
			if slices.Contains(kept, earlier) || slices.Contains(remaining, c.Find(earlier)) {
				break
			}
			if !retired[earlier] {
				retired[earlier], r.Earlier = true, append(r.Earlier, earlier)
			}
		}
	}
	for _, t := range after.Branches() {
		if !slices.Contains(remaining, t) {
			r.Undecided = append(r.Undecided, t.Name)
		}
	}
	r.Undecided = after.withPredecessors(r.Undecided, kept)
	return r, nil
}

// withPredecessors extends names by the ancestors that would become branches, one after another, if
// the named timelines were retired. It leaves out the timelines in stays.
func (c *Catalog) withPredecessors(names []string, stays []string) []string {
	for _, name := range names {
		for _, earlier := range c.continuedAncestors(name) {
			if !slices.Contains(stays, earlier) && !c.Metadata.Retired[earlier] && !slices.Contains(names, earlier) {
				names = append(names, earlier)
			}
		}
	}
	return names
}

// Reinstate returns the retired predecessors whose retirement is undone together with that of the
// named timelines. These are the timelines that the same clusters wrote before an automatic
// restore. None of them becomes a branch.
func (c *Catalog) Reinstate(names []string) (earlier []string, err error) {
	for _, name := range names {
		if err := c.CheckTimelineExists(name); err != nil {
			return nil, err
		}
		for _, p := range c.predecessors(name, true) {
			if c.Find(name) != nil && c.Metadata.Retired[p] && !slices.Contains(names, p) && !slices.Contains(earlier, p) {
				earlier = append(earlier, p)
			}
		}
	}
	return earlier, nil
}

// orphanedAncestors returns the ancestors that would become branches again if a timeline were
// deleted, oldest first. known is false if the objects of an ancestor have not been listed.
func (c *Catalog) orphanedAncestors(name string) (names []string, known bool) {
	for _, o := range c.Metadata.Ancestry(name) {
		switch parent := c.Find(o.Timeline); {
		case c.Metadata.Retired[o.Timeline]:
		case c.Listed[o.Timeline] == nil && c.Metadata.HasRecord(o.Timeline):
			return nil, false
		case parent == nil:
		case !c.Metadata.Continues(name, parent):
			// The parent is not continued by this child, so deleting the child changes nothing for
			// it or for its ancestors.
			return names, true
		default:
			names = slices.Insert(names, 0, parent.Name)
		}
		name = o.Timeline
	}
	return names, true
}
