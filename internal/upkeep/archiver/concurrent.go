package archiver

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// This file detects concurrent writers: other clusters that write into the same archive while this
// one runs. It needs no clock, because it compares one listing with the next. own.go handles a copy
// of the cluster that writes into the same timeline.
//
// A timeline that descends from the leader's own has a concurrent writer, and so has a branch that
// has grown since the previous listing.

// firstFullScanDelay is how long a leader with RestoreEmpty waits before it first lists the whole
// bucket, to find timelines that have lost their owner records. Every leader waits that long before
// it looks for historical timelines that have grown. Both scans repeat at every maxPruneInterval.
const firstFullScanDelay = 10 * time.Minute

// concurrentWriterDetector remembers what a leader has seen of the other timelines in the archive,
// to notice when they grow.
type concurrentWriterDetector struct {
	*Uploader
	previous  catalog.Metadata                    // as of the previous round
	timelines map[string]*catalog.TimelineObjects // the latest listing of each timeline; nil before the first round
	appeared  map[string]bool                     // the timelines that got their first owner record since the first round
	// Timelines that are not expected to grow are listed again only at nextIdleListing.
	// idleInterval doubles after each such listing.
	nextIdleListing time.Time
	idleInterval    time.Duration
	nextFullScan    time.Time
	nextGrowthScan  time.Time
	grown           []catalog.Link // the result of the latest scan for growth
}

// watchConcurrentWriters periodically checks whether another cluster writes into the archive, until
// ctx is done.
func (w *writer) watchConcurrentWriters(ctx context.Context) {
	firstScan := time.Now().Add(firstFullScanDelay)
	watch := &concurrentWriterDetector{Uploader: w.Uploader, appeared: map[string]bool{}, nextFullScan: firstScan, nextGrowthScan: firstScan}
	for pause := checkInterval; wait.Pause(ctx, w.wakeDetector, pause) == nil; {
		pause = checkInterval
		if own := w.Status().Timeline; own != "" && !w.report(ctx, concurrentWriterTask, watch.detect(ctx, own)) {
			pause = w.cfg.Failing.Pause(string(concurrentWriterTask))
		}
	}
}

// detect runs one round of the check. It uploads a marker for each newly found concurrent writer of
// the timeline own, and updates the alarm.
func (w *concurrentWriterDetector) detect(ctx context.Context, own string) error {
	meta, err := w.readMetadata(ctx)
	if err == nil {
		meta, err = w.revealGrown(ctx, meta)
	}
	if err != nil {
		return err
	}
	others, err := w.timelinesToWatch(ctx, meta)
	if err != nil {
		return err
	}
	tips, err := w.listTimelines(ctx, meta, own, others)
	if err != nil {
		return err
	}
	marked, err := w.markConcurrentWriters(ctx, meta, own, append(meta.Descendants(own), catalog.New(meta, tips).GrownBranches(w.timelines, w.appeared, own)...))
	alarm := catalog.New(marked, tips).Alarm(own, w.cfg.Archive)
	w.update(func(*archive.Status) {
		w.alarm = alarm
		if tips[own].NewestObject() != nil {
			w.forkCheckedTimeline = own
			w.everForkChecked = true
		}
	})
	if err == nil {
		w.previous, w.timelines = meta, tips
	}
	return err
}

// revealGrown returns meta as a restore would see it, as far as the latest scan has shown.
func (w *concurrentWriterDetector) revealGrown(ctx context.Context, meta catalog.Metadata) (catalog.Metadata, error) {
	if len(meta.Historical) > 0 && !time.Now().Before(w.nextGrowthScan) {
		l, err := w.reader.listBucket(ctx, extentsOnly)
		if err != nil {
			return meta, err
		}
		grown, err := w.reader.findGrown(ctx, meta, l.extents)
		if err != nil {
			return meta, err
		}
		w.grown = grown
		w.nextGrowthScan = time.Now().Add(maxPruneInterval)
	}
	return w.reader.reveal(ctx, meta, w.grown)
}

// timelinesToWatch returns the timelines that a restore would consider: those that are not
// historical, including any that have data but no owner record.
func (w *concurrentWriterDetector) timelinesToWatch(ctx context.Context, meta catalog.Metadata) ([]string, error) {
	var unowned []string
	for name, t := range w.timelines {
		if t.NewestObject() != nil {
			unowned = append(unowned, name)
		}
	}
	if w.cfg.Archive.RestoreEmpty && !time.Now().Before(w.nextFullScan) {
		found := map[string]bool{}
		err := w.bucket.list(ctx, "", "", func(o archive.Object) error {
			if name, _, _ := strings.Cut(o.Name, "/"); !found[name] && !meta.HasRecord(name) && strings.Count(o.Name, "/") > 1 {
				found[name], unowned = true, append(unowned, name)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		w.nextFullScan = time.Now().Add(maxPruneInterval)
	}
	names := append(meta.CurrentTimelines(), slices.DeleteFunc(unowned, func(name string) bool { return meta.HasRecord(name) || meta.Historical[name] })...)
	slices.Sort(names)
	return slices.Compact(names), nil
}

// listTimelines returns the objects of own and of the named timelines. To save requests, it reuses
// the writer's listings of the timelines in its restore plan, and the previous listings of idle
// timelines until those are due again.
func (w *concurrentWriterDetector) listTimelines(ctx context.Context, meta catalog.Metadata, own string, names []string) (tips map[string]*catalog.TimelineObjects, err error) {
	if !meta.SameNames(w.previous) {
		w.nextIdleListing, w.idleInterval = time.Time{}, checkInterval
	}
	due, branches := !time.Now().Before(w.nextIdleListing), map[string]bool{}
	for _, t := range catalog.New(meta, w.timelines).Branches() {
		branches[t.Name] = true
	}
	tips = map[string]*catalog.TimelineObjects{own: cmp.Or(w.listedTimeline(own), meta.NewTimelineObjects(own))}
	for _, name := range names {
		before := w.timelines[name]
		if w.timelines != nil && meta.HasRecord(name) && !w.previous.HasRecord(name) && before == nil {
			w.appeared[name] = true
		}
		ancestor := before != nil && meta.Continues(own, before)
		active := (!ancestor && branches[name]) || (w.appeared[name] && before != nil && before.NewestObject() == nil)
		switch checked := w.listedTimeline(name); {
		case name == own:
		case checked != nil:
			tips[name] = checked
		case before != nil && (meta.Retired[name] || (!due && !active)):
			tips[name] = before
		default:
			if tips[name], err = w.reader.listTimeline(ctx, meta, name, 0, catalog.AnyIndex); err != nil {
				return nil, err
			}
		}
	}
	if due {
		w.nextIdleListing, w.idleInterval = time.Now().Add(w.idleInterval), min(2*w.idleInterval, maxPruneInterval)
	}
	return tips, nil
}

// markConcurrentWriters uploads markers which say that the timeline own was written at the same
// time as each of others. The returned metadata includes these facts even if an upload fails.
func (u *Uploader) markConcurrentWriters(ctx context.Context, meta catalog.Metadata, own string, others []string) (_ catalog.Metadata, err error) {
	meta.ConcurrentWriters = maps.Clone(meta.ConcurrentWriters)
	for _, name := range others {
		if p := catalog.PairOf(own, name); !meta.ConcurrentWriters[p] && !meta.Retired[name] && !meta.Retired[own] {
			meta.ConcurrentWriters[p] = true
			if err == nil {
				u.cfg.Logger.Warn("another cluster writes into the archive", "timeline", own, "rival", name)
				err = u.bucket.putBytes(ctx, p.ConcurrentMarkerName(), catalog.MarkerContent)
			}
		}
	}
	return meta, err
}

// markRestoredClusters is a stopping leader's last check for concurrent writers. It finds a cluster
// that was restored from this one's timeline a moment ago.
func (u *Uploader) markRestoredClusters(ctx context.Context) error {
	s := u.Status()
	if !s.Uploading || s.Timeline == "" {
		return nil
	}
	meta, err := u.readMetadata(ctx)
	if errors.Is(err, errSuperseded) { // stopIfReplaced has marked the successor, if that lacks writes
		return nil
	}
	if err != nil {
		return err
	}
	_, err = u.markConcurrentWriters(ctx, meta, s.Timeline, meta.Descendants(s.Timeline))
	return err
}

// stopsAlone reports whether this is a stopping sole voter with RestoreEmpty.
func (u *Uploader) stopsAlone() bool {
	return u.cfg.Archive.RestoreEmpty && u.cfg.Node.Sealed() && u.cfg.SoleVoter()
}
