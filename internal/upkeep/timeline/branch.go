package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
)

// This file decides which timeline a restore takes. A branch is a timeline with data that is neither continued nor retired.

var errNoData = fmt.Errorf("%w: it has no data", archive.ErrNoPoint)

// withoutData returns the error for an archive that has no data. It is errNoData only if no cluster has used the archive. One
// that has may have acknowledged writes, and an empty cluster would hide their loss.
func (all claims) withoutData() error {
	names := strings.Join(all.claimedWith(func(name string) bool { return !all.retired[name] }), " ")
	if names == "" {
		return errNoData
	}
	return fmt.Errorf("%w: it has no data, although a cluster has begun to write there; if that cluster or its objects cannot come back, "+
		"allow an empty store with: replkv archive retire ARCHIVE %s", archive.ErrNoPoint, names)
}

// continued returns the timelines that another one continues. A retired one counts only if something that is not retired
// comes from it.
func (c *catalog) continued() map[*contents]bool {
	continued, passed := map[*contents]bool{}, map[string]bool{}
	for _, t := range c.timelines {
		if c.claims.retired[t.name] {
			continue
		}
		for child := t.name; child != "" && !passed[child]; child = c.claims.originOf(child).Timeline {
			passed[child] = true
			if parent := c.find(c.claims.originOf(child).Timeline); parent != nil && c.claims.continues(child, parent) {
				continued[parent] = true
			}
		}
	}
	return continued
}

func (c *catalog) branches() []*contents {
	continued := c.continued()
	return slices.DeleteFunc(slices.Clone(c.timelines), func(t *contents) bool { return continued[t] || c.claims.retired[t.name] })
}

// follows reports whether t is the timeline line, or one of its continuations.
func (c *catalog) follows(t *contents, line string) bool {
	child := t.name
	for _, o := range c.claims.ancestry(t.name) {
		if child == line || o.Line == line {
			return true
		}
		if parent := c.find(o.Timeline); parent != nil && !c.claims.continues(child, parent) {
			return false
		}
		child = o.Timeline
	}
	return child == line
}

// branch returns the timeline that src asks for.
func (c *catalog) branch(src archive.Source) (*contents, error) {
	branches := c.branches()
	all := describe(branches)
	if src.Timeline != "" && src.Continuations {
		branches = slices.DeleteFunc(branches, func(t *contents) bool { return !c.follows(t, src.Timeline) })
	}
	switch named := c.find(src.Timeline); {
	case len(c.timelines) == 0 && !(src.Timeline != "" && src.Continuations):
		return nil, c.claims.withoutData()
	case named != nil && !src.Continuations:
		return named, nil
	case named == nil && src.Timeline != "" && (!src.Continuations || len(branches) == 0):
		return nil, fmt.Errorf("%w: it has no timeline %q; %s", archive.ErrNoPoint, src.Timeline, all)
	case len(branches) == 0:
		return nil, fmt.Errorf("%w: the timeline %s has been retired", archive.ErrNoPoint, cmp.Or(named, last(c.timelines)).name)
	}
	texts := []string{describe(branches)}
	for _, rival := range c.claims.rivalsOf(branches[0].name) {
		if c.find(rival) == nil && src.Timeline == "" {
			texts = append(texts, rival+" ran beside "+branches[0].name+", and has no base yet")
		}
	}
	if len(branches) == 1 && len(texts) == 1 {
		return branches[0], nil
	}
	for _, damaged := range c.claims.damaged {
		texts = append(texts, damaged+" is damaged, and may have connected them")
	}
	return nil, fmt.Errorf("%w, so name the timeline to restore, or retire the others: %s", archive.ErrFork, strings.Join(texts, "; "))
}

func describe(branches []*contents) string {
	var texts []string
	for _, t := range branches {
		texts = append(texts, fmt.Sprintf("%s ends with %v", t.name, t.furthest().point()))
	}
	return cmp.Or(strings.Join(texts, "; "), "it has no branch")
}

// knows returns an error unless the archive has a trace of a timeline.
func (c *catalog) knows(name string) error {
	known := c.find(name) != nil || c.claims.retired[name] || c.claims.claimed(name)
	for p := range c.claims.rivals {
		known = known || slices.Contains(p[:], name)
	}
	if !known {
		return fmt.Errorf("%w: the archive has no timeline %q; %s", kv.ErrInvalidArgument, name, describe(c.branches()))
	}
	return nil
}
