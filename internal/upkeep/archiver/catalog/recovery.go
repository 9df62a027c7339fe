package catalog

import "slices"

// This file decides which timelines may have writes that a recovery from a member's directory
// would drop.

// LaterTimelines returns the timelines of the clusters that have taken the place of the cluster
// with the owner records own. All owner records must have been downloaded.
//
// If own is empty, retention may have deleted that cluster's timeline. LaterTimelines then returns
// the timelines whose history the archive no longer shows from its beginning, because any of them
// may descend from that cluster.
func (c *Catalog) LaterTimelines(own []*OwnerRecord) []*TimelineObjects {
	meta := c.Metadata
	later := map[string]bool{}
	for _, record := range own {
		later[meta.Replacement(record, "")] = true
		for _, name := range meta.Descendants(record.Timeline) {
			later[name] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(c.Timelines), func(t *TimelineObjects) bool {
		mayDescend := later[t.Name] || (len(own) == 0 && !meta.hasWholeAncestry(t.Name))
		return !mayDescend || meta.Retired[t.Name]
	})
}

// hasWholeAncestry reports whether a timeline and all its ancestors have an intact owner record.
func (meta Metadata) hasWholeAncestry(timeline string) bool {
	if ancestry := meta.Ancestry(timeline); len(ancestry) > 0 {
		timeline = ancestry[len(ancestry)-1].Timeline
	}
	return meta.NewestRecord[timeline] != nil
}
