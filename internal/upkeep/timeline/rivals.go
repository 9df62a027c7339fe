package timeline

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// This file notices rivals: clusters that write into the same archive while this one runs. It needs no clock, because it
// compares one look with the next. own.go deals with a rival in the cluster's own timeline.

// Alarm is a reason why a restore would not give this cluster's data, although uploads may work.
type Alarm struct {
	Err    error // nil if there is none
	Advice string
}

// rivalWatch is what a leader has seen of the other timelines.
type rivalWatch struct {
	*Uploader
	names    []string             // see claims.names; nil before the first look
	tips     map[string]*contents // as of the latest listing of each
	appeared map[string]bool      // the timelines that the first look has not found
	// Timelines that are at rest are listed again at allAt. The time between those listings doubles.
	allAt    time.Time
	allEvery time.Duration
}

// watchRivals looks at the archive until ctx is done.
func (l *leader) watchRivals(ctx context.Context) {
	w := &rivalWatch{Uploader: l.Uploader, appeared: map[string]bool{}}
	for pause := checkInterval; wait.Pause(ctx, l.claimed, pause) == nil; {
		pause = checkInterval
		if s := l.Status(); s.Timeline != "" && !l.report(ctx, rivalTask, w.look(ctx, s.Timeline, s.Newest.Revision)) {
			pause = l.cfg.Failing.Pause(string(rivalTask))
		}
	}
}

// look records new rivals of the timeline own, which has reached a revision, and sets the alarm.
func (w *rivalWatch) look(ctx context.Context, own string, reached kv.Revision) error {
	all, err := w.claims(ctx)
	if err != nil {
		return err
	}
	tips, err := w.readTips(ctx, all, own)
	if err != nil {
		return err
	}
	found := maps.Clone(tips)
	if found[own] = all.contents(own); reached != 0 {
		found[own].chunks = []*object{{revision: reached, at: nanos(time.Now())}}
	}
	c, rivals := catalogWith(all, found), all.descendants(own)
	if w.tips != nil {
		rivals = append(rivals, c.moved(w.tips, own)...)
	}
	marked, err := w.markRivals(ctx, all, own, rivals)
	alarm := catalogWith(marked, found).alarm(own, w.cfg.Archive)
	w.update(func(*archive.Status) { w.alarm = alarm })
	if err == nil {
		w.names, w.tips = all.names, tips
	}
	return err
}

// readTips lists the other timelines. It takes those at rest from the previous look, unless they are due.
func (w *rivalWatch) readTips(ctx context.Context, all claims, own string) (tips map[string]*contents, err error) {
	if !slices.Equal(all.names, w.names) {
		w.allAt, w.allEvery = time.Time{}, checkInterval
	}
	due, branches := !time.Now().Before(w.allAt), catalogWith(all, w.tips).branches()
	tips = map[string]*contents{}
	for _, name := range all.timelines() {
		before := w.tips[name]
		if before == nil && w.tips != nil {
			w.appeared[name] = true
		}
		ancestor := before != nil && all.continues(own, before)
		active := !ancestor && slices.Contains(branches, before) || w.appeared[name] && before != nil && before.furthest() == nil
		switch {
		case name == own:
		case before != nil && (all.retired[name] || !due && !active):
			tips[name] = before
		default:
			if tips[name], err = all.readTip(ctx, w.bucket, name, 0); err != nil {
				return nil, err
			}
		}
	}
	if due {
		w.allAt, w.allEvery = time.Now().Add(w.allEvery), min(2*w.allEvery, longestPruneInterval)
	}
	return tips, nil
}

// descendants returns the timelines that come from one. They have taken its place, unless its cluster still runs.
func (all claims) descendants(timeline string) []string {
	return slices.DeleteFunc(all.timelines(), func(name string) bool { return !all.descends(name, timeline) })
}

// moved returns the branches other than own that have grown since an earlier listing.
func (c *catalog) moved(before map[string]*contents, own string) (names []string) {
	for _, t := range c.branches() {
		if old := before[t.name]; t.name != own && (old == nil || t.revision() > old.revision()) && !c.claims.continues(own, t) {
			names = append(names, t.name)
		}
	}
	return names
}

// markRivals records that own has these rivals. It returns the claims with them, even if that fails.
func (u *Uploader) markRivals(ctx context.Context, all claims, own string, rivals []string) (_ claims, err error) {
	all.rivals = maps.Clone(all.rivals)
	for _, name := range rivals {
		if p := pairOf(own, name); !all.rivals[p] && !all.retired[name] && !all.retired[own] {
			if all.rivals[p] = true; err == nil {
				u.cfg.Logger.Warn("another cluster writes into the archive", "timeline", own, "rival", name)
				err = u.bucket.putBytes(ctx, p.markName(), mark)
			}
		}
	}
	return all, err
}

// markSuccessors is the last look of a leader that stops. It finds a cluster that was restored a moment ago.
func (u *Uploader) markSuccessors(ctx context.Context) {
	s := u.Status()
	if !s.Uploading || s.Timeline == "" {
		return
	}
	all, err := u.claims(ctx)
	if err == nil {
		_, err = u.markRivals(ctx, all, s.Timeline, all.descendants(s.Timeline))
	}
	u.report(ctx, rivalTask, err)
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
	t, err := c.branch(SourceOf(cfg))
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

// SourceOf returns what a member with RestoreEmpty restores.
func SourceOf(cfg archive.Config) archive.Source {
	return archive.Source{Bucket: cfg.Bucket, Cipher: cfg.Cipher, Timeline: cfg.Timeline, Continuations: true}
}
