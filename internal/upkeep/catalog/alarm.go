package catalog

import (
	"errors"
	"fmt"
	"strings"

	"github.com/replkv/replkv/archive"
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
			"compare the branches with replkv archive ls, and stop the other cluster if it runs; if this is the one to keep, run: replkv archive retire ARCHIVE " + rivals}
	}
	if !cfg.RestoreEmpty || c.Find(own) == nil {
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
		advice = "if this is the cluster to keep, run: replkv archive retire ARCHIVE " + strings.Join(others, " ")
	}
	return Alarm{fmt.Errorf("this member could not restore its timeline %s: %w", own, err), advice}
}
