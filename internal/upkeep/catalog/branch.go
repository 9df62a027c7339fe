package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
)

// This file decides which timeline a restore takes. A branch is a timeline with data that is neither continued nor retired.

var ErrNoData = fmt.Errorf("%w: it has no data", archive.ErrNoPoint)

// WithoutData returns the error for an archive that has no data. It is ErrNoData only if no cluster has used the archive. One
// that has may have acknowledged writes, and an empty cluster would hide their loss.
func (all Claims) WithoutData() error {
	names := strings.Join(all.ClaimedWith(func(name string) bool { return !all.Retired[name] }), " ")
	if names == "" {
		return ErrNoData
	}
	return fmt.Errorf("%w: it has no data, although a cluster has begun to write there; if that cluster or its objects cannot come back, "+
		"allow an empty store with: replkv archive retire ARCHIVE %s", archive.ErrNoPoint, names)
}

// Continued returns the timelines that another one continues. A retired one counts only if something that is not retired
// comes from it.
func (c *Catalog) Continued() map[*Contents]bool {
	continued, passed := map[*Contents]bool{}, map[string]bool{}
	for _, t := range c.Timelines {
		if c.Claims.Retired[t.Name] {
			continue
		}
		for child := t.Name; child != "" && !passed[child]; child = c.Claims.OriginOf(child).Timeline {
			passed[child] = true
			if parent := c.Find(c.Claims.OriginOf(child).Timeline); parent != nil && c.Claims.Continues(child, parent) {
				continued[parent] = true
			}
		}
	}
	return continued
}

func (c *Catalog) Branches() []*Contents {
	continued := c.Continued()
	return slices.DeleteFunc(slices.Clone(c.Timelines), func(t *Contents) bool { return continued[t] || c.Claims.Retired[t.Name] })
}

// follows reports whether t is the timeline line, or one of its continuations.
func (c *Catalog) follows(t *Contents, line string) bool {
	child := t.Name
	for _, o := range c.Claims.Ancestry(t.Name) {
		if child == line || o.Line == line {
			return true
		}
		if parent := c.Find(o.Timeline); parent != nil && !c.Claims.Continues(child, parent) {
			return false
		}
		child = o.Timeline
	}
	return child == line
}

// Branch returns the timeline that src asks for.
func (c *Catalog) Branch(src archive.Source) (*Contents, error) {
	branches := c.Branches()
	all := describe(branches)
	if src.Timeline != "" && src.Continuations {
		branches = slices.DeleteFunc(branches, func(t *Contents) bool { return !c.follows(t, src.Timeline) })
	}
	switch named := c.Find(src.Timeline); {
	case len(c.Timelines) == 0 && !(src.Timeline != "" && src.Continuations):
		return nil, c.Claims.WithoutData()
	case named != nil && !src.Continuations:
		return named, nil
	case named == nil && src.Timeline != "" && (!src.Continuations || len(branches) == 0):
		return nil, fmt.Errorf("%w: it has no timeline %q; %s", archive.ErrNoPoint, src.Timeline, all)
	case len(branches) == 0:
		return nil, fmt.Errorf("%w: the timeline %s has been retired", archive.ErrNoPoint, cmp.Or(named, Last(c.Timelines)).Name)
	}
	texts := []string{describe(branches)}
	for _, rival := range c.Claims.RivalsOf(branches[0].Name) {
		if c.Find(rival) == nil && src.Timeline == "" {
			texts = append(texts, rival+" ran beside "+branches[0].Name+", and has no base yet")
		}
	}
	if len(branches) == 1 && len(texts) == 1 {
		return branches[0], nil
	}
	for _, damaged := range c.Claims.Damaged {
		texts = append(texts, damaged+" is damaged, and may have connected them")
	}
	return nil, fmt.Errorf("%w, so name the timeline to restore, or retire the others: %s", archive.ErrFork, strings.Join(texts, "; "))
}

func describe(branches []*Contents) string {
	var texts []string
	for _, t := range branches {
		texts = append(texts, fmt.Sprintf("%s ends with %v", t.Name, t.Furthest().Point()))
	}
	return cmp.Or(strings.Join(texts, "; "), "it has no branch")
}

// Knows returns an error unless the archive has a trace of a timeline.
func (c *Catalog) Knows(name string) error {
	known := c.Find(name) != nil || c.Claims.Retired[name] || c.Claims.Claimed(name)
	for p := range c.Claims.Rivals {
		known = known || slices.Contains(p[:], name)
	}
	if !known {
		return fmt.Errorf("%w: the archive has no timeline %q; %s", kv.ErrInvalidArgument, name, describe(c.Branches()))
	}
	return nil
}

// SourceOf returns what a member with RestoreEmpty restores.
func SourceOf(cfg archive.Config) archive.Source {
	return archive.Source{Bucket: cfg.Bucket, Cipher: cfg.Cipher, Timeline: cfg.Timeline, Continuations: true}
}
