package timeline

import (
	"errors"
	"fmt"
	"strings"

	"github.com/replkv/replkv/archive"
)

// This file decides what the other timelines of an archive mean for a cluster.

// moved returns the branches other than own that have grown since an earlier listing, or have appeared with data.
func (c *catalog) moved(before map[string]*contents, appeared map[string]bool, own string) (names []string) {
	for _, t := range c.branches() {
		if old := before[t.name]; t.name != own && (old == nil && appeared[t.name] || old != nil && t.revision() > old.revision()) && !c.claims.continues(own, t) {
			names = append(names, t.name)
		}
	}
	return names
}

func retiredAlarm(own string) Alarm {
	return Alarm{fmt.Errorf("this cluster's timeline %s has been retired, so nothing is archived", own),
		"give this cluster an archive of its own; if it is the one to keep, run: replkv archive retire --undo ARCHIVE " + own}
}

// alarm returns why a restore would not give the data of the timeline own.
func (c *catalog) alarm(own string, cfg archive.Config) Alarm {
	if c.claims.retired[own] {
		return retiredAlarm(own)
	}
	if rivals := strings.Join(c.claims.rivalsOf(own), " "); rivals != "" {
		return Alarm{fmt.Errorf("%w: this cluster writes %s, and another cluster or a copy of its disks has written %s", archive.ErrFork, own, rivals),
			"compare the branches with replkv archive ls, and stop the other cluster if it runs; if this is the one to keep, run: replkv archive retire ARCHIVE " + rivals}
	}
	if !cfg.RestoreEmpty || c.find(own) == nil {
		return Alarm{}
	}
	t, err := c.branch(sourceOf(cfg))
	if err == nil && t.name == own {
		return Alarm{}
	}
	if err == nil {
		err = fmt.Errorf("it would take the timeline %s", t.name)
	}
	advice := "set Archive.Timeline (--timeline) to " + own
	var others []string
	for _, t := range c.branches() {
		if t.name != own {
			others = append(others, t.name)
		}
	}
	if cfg.Timeline == "" || errors.Is(err, archive.ErrFork) {
		advice = "if this is the cluster to keep, run: replkv archive retire ARCHIVE " + strings.Join(others, " ")
	}
	return Alarm{fmt.Errorf("this member could not restore its timeline %s: %w", own, err), advice}
}
