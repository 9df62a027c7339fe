package archiver

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// This file keeps empty members from restoring a second cluster while a first one runs that they
// cannot reach. A running cluster regularly uploads a liveness marker, which is an object with a
// random name. Empty members watch for new names, so no clocks are compared.

const (
	livenessDir      = "alive/"
	livenessInterval = 10 * time.Second
	// livenessUploadTimeout limits the upload of one liveness marker, so that an upload that hangs
	// leaves time for a retry.
	livenessUploadTimeout = 5 * time.Second
	// livenessPollInterval is how often a member that wants to restore lists the liveness markers.
	livenessPollInterval = 2 * time.Second
	// maxLivenessMarkers is how many undeleted liveness markers raise an alarm. A leader writes
	// that many in six days, and an automatic restore lists them all about six times.
	maxLivenessMarkers = 50_000
)

func newLivenessMarkerName() string { return livenessDir + rand.Text() }

// markerPrefix begins the names of the liveness markers of the member with this data directory.
func markerPrefix(directoryID [16]byte) string {
	return livenessDir + catalog.IdentityHash(directoryID) + "-"
}

func putLivenessMarker(ctx context.Context, b *bucket, name string) error {
	ctx, cancel := context.WithTimeout(ctx, livenessUploadTimeout)
	defer cancel()
	return b.putBytes(ctx, name, catalog.MarkerContent)
}

// listLivenessMarkers returns the names of up to most liveness markers. It has no overall timeout,
// because the markers pile up in a bucket that refuses deletions.
func listLivenessMarkers(ctx context.Context, b *bucket, maxCount int) (names []string, err error) {
	err = b.list(ctx, livenessDir, "", func(o archive.Object) error {
		if names = append(names, o.Name); len(names) == maxCount {
			return errStopListing
		}
		return nil
	})
	return names, err
}

// livenessWriter uploads one member's liveness markers, and deletes all of them except the newest.
type livenessWriter struct {
	bucket *bucket
	prefix string     // see markerPrefix
	mu     sync.Mutex // protects the fields below
	newest string
	old    []string
}

func (s *livenessWriter) putMarker(ctx context.Context) error {
	name := s.prefix + rand.Text()
	if err := putLivenessMarker(ctx, s.bucket, name); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest != "" {
		s.old = append(s.old, s.newest)
	}
	s.newest = name
	return nil
}

// deleteOld deletes this writer's older liveness markers, and those named in others. It keeps this
// writer's newest marker, and stops at the first error.
func (s *livenessWriter) deleteOld(ctx context.Context, others []string) error {
	s.mu.Lock()
	newest, names := s.newest, append(s.old, others...)
	s.old = nil
	s.mu.Unlock()
	return s.bucket.deleteAll(ctx, slices.DeleteFunc(names, func(name string) bool { return name == newest }))
}

// writeLivenessMarkers uploads a liveness marker at every livenessInterval until ctx is done.
func (w *writer) writeLivenessMarkers(ctx context.Context) {
	previous := w.began
	for pause, swept := time.Duration(0), false; wait.Pause(ctx, nil, pause) == nil; {
		began := time.Now()
		pause = time.Second
		if !w.shouldSignalLiveness() || !w.report(ctx, livenessTask, w.liveness.putMarker(ctx)) {
			continue
		}
		if time.Since(previous) > catalog.QuietPeriod { // a restore may have taken place in the gap
			wait.Wake(w.wakeDetector)
		}
		previous = began
		if w.leads() && !swept {
			swept = true
			w.jobs.Go(func() { w.sweepLivenessMarkers(ctx) })
		}
		deleting, cancel := context.WithDeadline(ctx, began.Add(livenessInterval))
		w.liveness.deleteOld(deleting, nil) // if this fails, sweepLivenessMarkers deletes them later
		cancel()
		pause = time.Until(began.Add(livenessInterval))
	}
}

// shouldSignalLiveness reports whether this member should keep empty members from restoring. A
// member that does not lead does so only if the owner records show that no restored cluster has
// replaced its own.
func (w *writer) shouldSignalLiveness() bool {
	meta, _ := w.cachedMetadata()
	own := w.Status().Timeline
	return !meta.Retired[own] && (w.leads() || (own != "" && w.Report().Superseded == nil))
}

// sweepLivenessMarkers periodically deletes the liveness markers that other members have left. It
// raises an alarm if too many cannot be deleted.
func (w *writer) sweepLivenessMarkers(ctx context.Context) {
	for pause := time.Duration(0); wait.Pause(ctx, nil, pause) == nil; {
		names, err := listLivenessMarkers(ctx, w.liveness.bucket, maxLivenessMarkers)
		pause = time.Minute
		if err != nil {
			continue
		}
		var alarm catalog.Alarm
		if err := w.liveness.deleteOld(ctx, names); err != nil && len(names) == maxLivenessMarkers {
			alarm = catalog.Alarm{Err: fmt.Errorf("%d or more signs of life have piled up in the archive, and slow down a restore: %w", maxLivenessMarkers, err),
				Advice: "allow the members to delete below " + livenessDir + " in the archive, or add a lifecycle rule that does so after a day"}
		} else if len(names) < maxLivenessMarkers {
			pause = maxPruneInterval
		}
		if alarm.Err != nil {
			pause = 10 * time.Minute
		}
		w.update(func(*archive.Status) { w.livenessAlarm = alarm })
	}
}

// CheckNotReplaced fails if a restore may have replaced this cluster. Otherwise it returns the
// earliest time at which another cluster could be restored. It relies on the same order as
// checkNotSuperseded.
func (u *Uploader) CheckNotReplaced(ctx context.Context) (until time.Time, err error) {
	if err := u.checkOwnerRecords(ctx); err != nil { // a cluster that has been replaced must leave no marker
		return until, err
	}
	until = time.Now().Add(catalog.QuietPeriod - livenessInterval)
	if err := putLivenessMarker(ctx, u.bucket, newLivenessMarkerName()); err != nil {
		return until, err
	}
	return until, u.checkOwnerRecords(ctx)
}

// checkOwnerRecords returns an error unless a restore would still continue this cluster's timeline.
func (u *Uploader) checkOwnerRecords(ctx context.Context) error {
	meta, err := u.readMetadata(ctx)
	active := meta.ActiveTimelines()
	if err != nil || len(active) == 0 {
		return err
	}
	own := u.ownRecords(meta)
	if len(own) == 0 {
		return errNoOwnerRecord
	}
	name := own[0].Timeline
	replaced := slices.ContainsFunc(meta.Descendants(name), func(child string) bool { return !meta.Retired[child] })
	if replaced || meta.HasNewerRestoreAttempt(name) || !slices.Contains(active, name) {
		return errSuperseded
	}
	return nil
}

// activityDetector finds out whether a running cluster uses the archive. It watches for new
// liveness markers. It also watches for new owner records and uploads, because a cluster without
// RestoreEmpty writes no markers.
type activityDetector struct {
	*reader
	followedTimeline string                 // see archive.Config.Timeline
	ownTimeline      atomic.Pointer[string] // the timeline that this member is acquiring, which does not count as activity; or nil
	known            map[string]bool        // the names of the liveness markers and owner records seen so far
	lastIndexes      map[string]uint64      // the highest log index seen in each timeline
}

func newActivityDetector(cfg archive.Config) *activityDetector {
	return &activityDetector{reader: &reader{bucket: &bucket{inner: cfg.Bucket}}, followedTimeline: cfg.Timeline, known: map[string]bool{}, lastIndexes: map[string]uint64{}}
}

var errClusterAlive = errors.New("a cluster that this member cannot see has left a sign of life in the archive")

// checkActivity returns errClusterAlive if the archive has a liveness marker, an owner record or a
// log entry that earlier calls have not seen.
func (s *activityDetector) checkActivity(ctx context.Context) error {
	names, err := listLivenessMarkers(ctx, s.bucket, math.MaxInt)
	for _, name := range names {
		if !s.known[name] {
			s.known[name], err = true, errClusterAlive
		}
	}
	if written := s.checkNewUploads(ctx); err == nil || errors.Is(written, errClusterAlive) {
		return written
	}
	return err
}

// checkNewUploads returns errClusterAlive if a timeline has an owner record or a log entry that
// earlier calls have not seen.
func (s *activityDetector) checkNewUploads(ctx context.Context) error {
	meta, err := s.readMetadata(ctx)
	if err != nil {
		return err
	}
	own := s.ownTimeline.Load()
	names := slices.DeleteFunc(meta.RestoreCandidates(s.followedTimeline), func(name string) bool { return own != nil && name == *own })
	type end struct {
		index uint64
		err   error
	}
	var alive error
	for i, end := range wait.All(names, func(name string) end {
		t, err := s.listTimeline(ctx, meta, name, s.lastIndexes[name]+1, catalog.AnyIndex)
		if err != nil || t.NewestObject() == nil {
			return end{err: err}
		}
		return end{index: t.NewestObject().Index}
	}) {
		name := names[i]
		grown := end.index > s.lastIndexes[name]
		s.lastIndexes[name], err = max(s.lastIndexes[name], end.index), cmp.Or(err, end.err)
		for _, record := range meta.RecordObjects[name] {
			grown, s.known[record.Name] = grown || !s.known[record.Name], true
		}
		if grown {
			alive = fmt.Errorf("%w: it writes the timeline %s", errClusterAlive, name)
		}
	}
	return cmp.Or(alive, err)
}

// awaitQuietPeriod returns once the archive has shown no activity, and no listing has failed, for
// quietPeriod. It passes the reason for waiting to reportWait.
func (s *activityDetector) awaitQuietPeriod(ctx context.Context, quietPeriod time.Duration, reportWait func(error)) error {
	s.checkActivity(ctx) // only records what exists already; the loop below handles errors
	reportWait(fmt.Errorf("it restores from the archive once that has shown no sign of life for %v", catalog.QuietPeriod))
	for end := time.Now().Add(quietPeriod); ; {
		if err := wait.Pause(ctx, nil, livenessPollInterval); err != nil {
			return err
		}
		began := time.Now()
		if err := s.checkActivity(ctx); err != nil {
			reportWait(fmt.Errorf("it restores from the archive after %v of silence, but: %w", catalog.QuietPeriod, err))
			end = time.Now().Add(quietPeriod)
		} else if !began.Before(end) {
			return nil
		}
	}
}

// runExclusively runs fn while it uploads liveness markers, and fails if any other member shows
// activity during that time. Of two concurrent callers, at least one sees the other, because each
// lists the markers after it has uploaded its first one.
func (s *activityDetector) runExclusively(ctx context.Context, fn func(context.Context) error) error {
	putMarker := func(ctx context.Context) error {
		name := newLivenessMarkerName()
		s.known[name] = true
		return errors.Join(putLivenessMarker(ctx, s.bucket, name), s.checkActivity(ctx))
	}
	if err := putMarker(ctx); err != nil {
		return err
	}
	during, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for wait.Pause(during, nil, livenessInterval) == nil {
			if errors.Is(putMarker(during), errClusterAlive) {
				cancel(errClusterAlive)
			}
		}
	}()
	err := fn(during)
	cancel(nil)
	<-done
	if errors.Is(context.Cause(during), errClusterAlive) {
		return errClusterAlive
	}
	if err != nil {
		return err
	}
	return s.checkActivity(ctx)
}
