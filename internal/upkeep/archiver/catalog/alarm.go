package catalog

import (
	"errors"
	"fmt"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/command"
)

// This file detects the conflicts between a cluster's timeline and the other timelines in the
// archive that need an operator.

// Alarm is a problem that only an operator can fix, and that keeps a restore from returning this
// cluster's data.
type Alarm struct {
	Err    error // nil if there is no problem
	Advice string
}

// GrownBranches returns the branches, other than the timeline own, that another cluster has written
// to since the earlier listing before. A timeline that before lacks counts only if it is in
// appeared, the set of newly acquired timelines.
func (c *Catalog) GrownBranches(before map[string]*TimelineObjects, appeared map[string]bool, own string) (names []string) {
	for _, t := range c.Branches() {
		old := before[t.Name]
		isNew := old == nil && appeared[t.Name]
		hasGrown := old != nil && t.newestRevision() > old.newestRevision()
		if t.Name != own && (isNew || hasGrown) && !c.Metadata.Continues(own, t) {
			names = append(names, t.Name)
		}
	}
	return names
}

// RetiredAlarm returns the alarm for a running cluster whose timeline, own, an operator has
// retired.
func RetiredAlarm(own string) Alarm {
	return Alarm{fmt.Errorf("this cluster's timeline %s has been retired, so nothing is archived", own),
		"give this cluster an archive of its own; if it is the one to keep, run: replkv archive retire --undo ARCHIVE " + own}
}

// Alarm returns why a restore from this archive would not return the data of the timeline own. The
// result is zero if it would.
func (c *Catalog) Alarm(own string, cfg archive.Config) Alarm {
	if c.Metadata.Retired[own] {
		return RetiredAlarm(own)
	}
	if rivals := strings.Join(c.Metadata.ConcurrentWritersOf(own), " "); rivals != "" {
		return Alarm{fmt.Errorf("%w: this cluster writes %s, and another cluster or a copy of its disks has written %s", archive.ErrFork, own, rivals),
			"compare the branches with replkv archive ls, and stop the other cluster if it runs; if this is the one to keep, run: replkv archive retire ARCHIVE " + c.retireArguments(own, c.Metadata.ConcurrentWritersOf(own))}
	}
	if c.Find(own) == nil {
		return Alarm{}
	}
	t, err := c.SelectBranch(AutoRestoreSource(cfg))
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
		advice = "if this is the cluster to keep, run: replkv archive retire ARCHIVE " + c.retireArguments(own, others)
		if lost := c.branchLostBefore(c.Find(own)); lost != "" {
			advice = "this cluster began empty, although the archive has older data. If that was intended, give it an archive of its own. " +
				"Otherwise stop it, move its directories away, and run: replkv restore ARCHIVE --timeline " + lost
		}
	}
	return Alarm{fmt.Errorf("a future restore of this cluster's timeline %s would fail: %w", own, err), advice}
}

// retireArguments returns the timelines to pass to "replkv archive retire" so that own is the only
// branch left. These are the given branches, and their ancestors that would become branches in
// turn.
func (c *Catalog) retireArguments(own string, branches []string) string {
	stays := append(c.continuedAncestors(own), own)
	return strings.Join(c.withPredecessors(branches, stays), " ")
}

// branchLostBefore detects a cluster that was bootstrapped empty although the archive had data. If
// own is the timeline of such a cluster, it returns the newest branch that had ended before own
// began. Otherwise it returns "".
func (c *Catalog) branchLostBefore(own *TimelineObjects) (name string) {
	if own.Origin.Timeline != "" || own.newestRevision() >= command.BootstrapGap || len(own.Objects()) == 0 {
		// Each restore raises the revision by at least BootstrapGap, so a revision that high shows
		// that the cluster was restored.
		return ""
	}
	if retention := c.Metadata.retentionOf(own.Name); retention > 0 && own.baseOlderThan(own.NewestObject().Modified.Add(-retention)) != nil {
		return "" // retention may have deleted the oldest objects, so the timeline's start is unknown
	}
	for _, t := range c.Branches() {
		if t != own && t.NewestObject().At < own.Objects()[0].At && !c.Metadata.descendsFrom(t.Name, own.Name) {
			name = t.Name
		}
	}
	return name
}
