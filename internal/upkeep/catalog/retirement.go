package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/replkv/replkv/kv"
)

// This file decides which timelines are given up together. The parent of a retired timeline is a branch again, which is right
// for the production that a drill has continued, and wrong for a cluster's earlier lives.

// continuedBy returns the parent of a timeline if that continues it, or "".
func (c *Catalog) continuedBy(child string) string {
	name := c.Claims.OriginOf(child).Timeline
	if parent := c.Find(name); parent != nil && c.Claims.Continues(child, parent) || c.Listed[name] == nil && c.Claims.Settled[name] {
		return name
	}
	return ""
}

// predecessors returns the timelines that one continues, directly or not, newest first. With selfOnly, it follows only
// restores by which a cluster has come back by itself.
func (c *Catalog) predecessors(name string, selfOnly bool) (names []string) {
	for _, o := range c.Claims.Ancestry(name) {
		if name = c.continuedBy(name); name == "" || selfOnly && !o.Self {
			break
		}
		names = append(names, name)
	}
	return names
}

// continuedAncestors is like predecessors, but goes on beyond a restore to an earlier point, as Continued does.
func (c *Catalog) continuedAncestors(name string) (names []string) {
	for _, o := range c.Claims.Ancestry(name) {
		if c.continuedBy(name) != "" {
			names = append(names, o.Timeline)
		}
		name = o.Timeline
	}
	return names
}

// Retirement is what follows if some timelines are retired.
type Retirement struct {
	Earlier []string // the earlier lives of their clusters, which are retired with them; children come before their parents
	// Undecided are the timelines that become further branches, and their predecessors. Only the user knows whose they are.
	Undecided []string
}

// Retire fails if a name is unknown, or if nothing would be left to restore.
func (c *Catalog) Retire(names []string) (r Retirement, err error) {
	after := *c
	after.Claims.Retired = maps.Clone(c.Claims.Retired)
	retired := after.Claims.Retired
	for _, name := range names {
		if err := c.Knows(name); err != nil {
			return r, err
		}
		retired[name] = true
	}
	if len(c.Timelines) > 0 && len(after.Branches()) == 0 {
		return r, fmt.Errorf("%w: no branch would be left to restore; if another cluster has just begun one, wait for its first base", kv.ErrInvalidArgument)
	}
	remaining := slices.DeleteFunc(c.Branches(), func(t *Contents) bool { return retired[t.Name] })
	if len(remaining) == 0 { // the user goes back to a parent
		return r, nil
	}
	// A cluster that has stored nothing yet needs its predecessors too.
	var kept []string
	for _, name := range c.Claims.ClaimedWith(func(name string) bool {
		return !retired[name] && (c.Find(name) == nil && c.Claims.founded(name) || slices.Contains(remaining, c.Find(name)))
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

// withPredecessors adds the timelines that would become branches one after the other if these were retired, except for those
// that stay.
func (c *Catalog) withPredecessors(names []string, stays []string) []string {
	for _, name := range names {
		for _, earlier := range c.continuedAncestors(name) {
			if !slices.Contains(stays, earlier) && !c.Claims.Retired[earlier] && !slices.Contains(names, earlier) {
				names = append(names, earlier)
			}
		}
	}
	return names
}

// Reinstate returns the earlier lives that count again together with these timelines. None becomes a branch.
func (c *Catalog) Reinstate(names []string) (earlier []string, err error) {
	for _, name := range names {
		if err := c.Knows(name); err != nil {
			return nil, err
		}
		for _, p := range c.predecessors(name, true) {
			if c.Find(name) != nil && c.Claims.Retired[p] && !slices.Contains(names, p) && !slices.Contains(earlier, p) {
				earlier = append(earlier, p)
			}
		}
	}
	return earlier, nil
}

// stranded returns the ancestors that would become branches if a timeline were deleted, oldest first. known is false if one
// has not been listed.
func (c *Catalog) stranded(name string) (names []string, known bool) {
	for _, o := range c.Claims.Ancestry(name) {
		switch parent := c.Find(o.Timeline); {
		case c.Claims.Retired[o.Timeline]:
		case c.Listed[o.Timeline] == nil && c.Claims.Claimed(o.Timeline):
			return nil, false
		case parent == nil:
		case !c.Claims.Continues(name, parent): // it does not depend on the timeline, and keeps its own ancestors continued
			return names, true
		default:
			names = slices.Insert(names, 0, parent.Name)
		}
		name = o.Timeline
	}
	return names, true
}
