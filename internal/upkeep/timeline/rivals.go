package timeline

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// This file notices rivals: clusters that write into the same archive while this one runs. It needs no clock, because it
// compares one look with the next. own.go deals with a rival in the cluster's own timeline.

// censusAfter is how long a leader with RestoreEmpty waits before it first lists the whole archive, to find timelines that have
// lost their claims. It then does so at every longestPruneInterval.
const censusAfter = 10 * time.Minute

// rivalWatch is what a leader has seen of the other timelines.
type rivalWatch struct {
	*Uploader
	all      catalog.Claims               // of the previous look
	tips     map[string]*catalog.Contents // as of the latest listing of each; nil before the first look
	appeared map[string]bool              // the timelines that have been claimed since the first look
	// Timelines that are at rest are listed again at allAt. The time between those listings doubles.
	allAt    time.Time
	allEvery time.Duration
	censusAt time.Time
}

// watchRivals looks at the archive until ctx is done.
func (w *writer) watchRivals(ctx context.Context) {
	watch := &rivalWatch{Uploader: w.Uploader, appeared: map[string]bool{}, censusAt: time.Now().Add(censusAfter)}
	for pause := checkInterval; wait.Pause(ctx, w.claimed, pause) == nil; {
		pause = checkInterval
		if own := w.Status().Timeline; own != "" && !w.report(ctx, rivalTask, watch.look(ctx, own)) {
			pause = w.cfg.Failing.Pause(string(rivalTask))
		}
	}
}

// look records new rivals of the timeline own, and sets the alarm.
func (w *rivalWatch) look(ctx context.Context, own string) error {
	all, err := w.claims(ctx)
	if err != nil {
		return err
	}
	others, err := w.others(ctx, all)
	if err != nil {
		return err
	}
	tips, err := w.readTips(ctx, all, own, others)
	if err != nil {
		return err
	}
	marked, err := w.markRivals(ctx, all, own, append(all.Descendants(own), catalog.New(all, tips).Moved(w.tips, w.appeared, own)...))
	alarm := catalog.New(marked, tips).Alarm(own, w.cfg.Archive)
	w.update(func(*archive.Status) { w.alarm = alarm })
	if err == nil {
		w.all, w.tips = all, tips
	}
	return err
}

// others returns the timelines that a restore would look at: the open ones, and those that have data without a claim.
func (w *rivalWatch) others(ctx context.Context, all catalog.Claims) ([]string, error) {
	var unclaimed []string
	for name, t := range w.tips {
		if t.Furthest() != nil {
			unclaimed = append(unclaimed, name)
		}
	}
	if w.cfg.Archive.RestoreEmpty && !time.Now().Before(w.censusAt) {
		found := map[string]bool{}
		err := w.bucket.list(ctx, "", "", func(o archive.Object) error {
			if name, _, _ := strings.Cut(o.Name, "/"); !found[name] && !all.Claimed(name) && strings.Count(o.Name, "/") > 1 {
				found[name], unclaimed = true, append(unclaimed, name)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		w.censusAt = time.Now().Add(longestPruneInterval)
	}
	names := append(all.Open(), slices.DeleteFunc(unclaimed, func(name string) bool { return all.Claimed(name) || all.Settled[name] })...)
	slices.Sort(names)
	return slices.Compact(names), nil
}

// readTips returns the contents of own and of these timelines. It takes those of the plan from the writer's check, and those at
// rest from the previous look, unless they are due.
func (w *rivalWatch) readTips(ctx context.Context, all catalog.Claims, own string, names []string) (tips map[string]*catalog.Contents, err error) {
	if !all.SameNames(w.all) {
		w.allAt, w.allEvery = time.Time{}, checkInterval
	}
	due, branches := !time.Now().Before(w.allAt), map[string]bool{}
	for _, t := range catalog.New(all, w.tips).Branches() {
		branches[t.Name] = true
	}
	tips = map[string]*catalog.Contents{own: cmp.Or(w.lineageOf(own), all.Contents(own))}
	for _, name := range names {
		before := w.tips[name]
		if w.tips != nil && all.Claimed(name) && !w.all.Claimed(name) && before == nil {
			w.appeared[name] = true
		}
		ancestor := before != nil && all.Continues(own, before)
		active := !ancestor && branches[name] || w.appeared[name] && before != nil && before.Furthest() == nil
		switch checked := w.lineageOf(name); {
		case name == own:
		case checked != nil:
			tips[name] = checked
		case before != nil && (all.Retired[name] || !due && !active):
			tips[name] = before
		default:
			if tips[name], err = w.reader.tip(ctx, all, name, 0, catalog.AnyIndex); err != nil {
				return nil, err
			}
		}
	}
	if due {
		w.allAt, w.allEvery = time.Now().Add(w.allEvery), min(2*w.allEvery, longestPruneInterval)
	}
	return tips, nil
}

// markRivals records that own has these rivals. It returns the claims with them, even if that fails.
func (u *Uploader) markRivals(ctx context.Context, all catalog.Claims, own string, rivals []string) (_ catalog.Claims, err error) {
	all.Rivals = maps.Clone(all.Rivals)
	for _, name := range rivals {
		if p := catalog.PairOf(own, name); !all.Rivals[p] && !all.Retired[name] && !all.Retired[own] {
			if all.Rivals[p] = true; err == nil {
				u.cfg.Logger.Warn("another cluster writes into the archive", "timeline", own, "rival", name)
				err = u.bucket.putBytes(ctx, p.MarkName(), catalog.Mark)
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
		_, err = u.markRivals(ctx, all, s.Timeline, all.Descendants(s.Timeline))
	}
	u.report(ctx, rivalTask, err)
}
