package catalog

import (
	"errors"
	"fmt"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/codec/command"
)

// This file decides what the other timelines of an archive mean for a cluster.

// Alarm is a reason why a restore would not give this cluster's data, and that needs an operator.
type Alarm struct {
	Err    error // nil if there is none
	Advice string
}

// Moved returns the branches other than own that have grown since an earlier listing, or have appeared with data.
func (c *Catalog) Moved(before map[string]*Contents, appeared map[string]bool, own string) (names []string) {
	for _, t := range c.Branches() {
		if old := before[t.Name]; t.Name != own && (old == nil && appeared[t.Name] || old != nil && t.revision() > old.revision()) && !c.Claims.Continues(own, t) {
			names = append(names, t.Name)
		}
	}
	return names
}

func RetiredAlarm(own string) Alarm {
	return Alarm{fmt.Errorf("this cluster's timeline %s has been retired, so nothing is archived", own),
		"give this cluster an archive of its own; if it is the one to keep, run: replkv archive retire --undo ARCHIVE " + own}
}

// Alarm returns why a restore would not give the data of the timeline own.
func (c *Catalog) Alarm(own string, cfg archive.Config) Alarm {
	if c.Claims.Retired[own] {
		return RetiredAlarm(own)
	}
	if rivals := strings.Join(c.Claims.RivalsOf(own), " "); rivals != "" {
		return Alarm{fmt.Errorf("%w: this cluster writes %s, and another cluster or a copy of its disks has written %s", archive.ErrFork, own, rivals),
			"compare the branches with replkv archive ls, and stop the other cluster if it runs; if this is the one to keep, run: replkv archive retire ARCHIVE " + c.toRetire(own, c.Claims.RivalsOf(own))}
	}
	if c.Find(own) == nil {
		return Alarm{}
	}
	t, err := c.Branch(SourceOf(cfg))
	if err == nil && t.Name == own {
		return Alarm{}
	}
	if err == nil {
		err = fmt.Errorf("it would take the timeline %s", t.Name)
	}
	advice := "set Archive.Timeline (--timeline) to " + own
	var others []string
	for _, t := range c.Branches() {
		if t.Name != own {
			others = append(others, t.Name)
		}
	}
	if cfg.Timeline == "" || errors.Is(err, archive.ErrFork) {
		advice = "if this is the cluster to keep, run: replkv archive retire ARCHIVE " + c.toRetire(own, others)
		if lost := c.lostBefore(c.Find(own)); lost != "" {
			advice = "this cluster began empty, although the archive has older data. If that was intended, give it an archive of its own. " +
				"Otherwise stop it, move its directories away, and run: replkv restore ARCHIVE --timeline " + lost
		}
	}
	return Alarm{fmt.Errorf("this member could not restore its timeline %s: %w", own, err), advice}
}

// toRetire lists other branches with all that would follow them, so that one command leaves only own.
func (c *Catalog) toRetire(own string, branches []string) string {
	stays := append(c.continuedAncestors(own), own)
	return strings.Join(c.withPredecessors(branches, stays), " ")
}

// lostBefore returns the newest branch that had ended when the cluster of own was founded without data, or "".
func (c *Catalog) lostBefore(own *Contents) (name string) {
	if own.Origin.Timeline != "" || own.revision() >= command.FoundingGap || len(own.Objects()) == 0 { // each restore adds that gap
		return ""
	}
	if retention := c.Claims.retentionOf(own.Name); retention > 0 && own.oldBase(own.Furthest().Modified.Add(-retention)) != nil {
		return "" // its beginning may have been pruned
	}
	for _, t := range c.Branches() {
		if t != own && t.Furthest().At < own.Objects()[0].At && !c.Claims.descends(t.Name, own.Name) {
			name = t.Name
		}
	}
	return name
}
