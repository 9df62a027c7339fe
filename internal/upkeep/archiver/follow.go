package archiver

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// A follower first polls the archive for a write when the write is MaxLoss plus firstPollDelay old,
// and then at every checkInterval. It raises an alarm if the write is still missing at the age of
// MaxLoss plus followerGrace.
const firstPollDelay, followerGrace = 10 * time.Second, 25 * time.Second

// followerMonitor is what an Uploader runs while another member leads. It checks that this member
// sees the leader's uploads and could restore them, and it lets raft truncate the part of the log
// that the archive has.
//
// It also lists the archive after every quarter of SnapshotLogBytes. It plans a whole restore at
// its start, for each new leader, every hour, and more often while the archive is not reliable.
type followerMonitor struct {
	*Uploader
	seen          chunkBoundary // the newest state that was found in the archive
	awaited       chunkBoundary // the first state after seen with a higher revision; zero if there is none
	archivedUntil time.Time     // the archive has all changes made until then; zero if unknown
	nextPoll      time.Time     // when to poll for awaited
	bytesAtPoll   int64         // the bytes of log that had been applied at the latest poll
	listFromIndex uint64        // where the next poll starts to list chunks

	term         uint64    // the raft term of the newest applied command
	nextFullPlan time.Time // when to plan a whole restore again
	recheckSince time.Time
}

// step polls the archive if that is due.
func (f *followerMonitor) step(ctx context.Context) {
	newest := f.boundaries.newest()
	f.schedule(newest)
	reviews, overdue := !newest.at.Before(f.nextFullPlan), !f.awaited.at.IsZero() && !newest.at.Before(f.nextPoll)
	if (!reviews && !overdue && newest.bytes-f.bytesAtPoll < f.cfg.FollowerPollBytes) || f.cfg.Failing.Pause(string(followTask)) > 0 {
		return
	}
	end, err := f.pollArchive(ctx, reviews)
	if f.report(ctx, followTask, err) {
		f.bytesAtPoll = newest.bytes
	}
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		f.update(func(*archive.Status) { f.firstBaseCheckTried = true }) // an outage of the archive alone must not keep a member from being ready
	}
	f.checkLag(newest.at, end, err)
}

// schedule decides when to poll the archive next, and when to plan a whole restore again.
func (f *followerMonitor) schedule(newest chunkBoundary) {
	if f.awaited.at.IsZero() && newest.state.Revision > f.seen.state.Revision {
		f.awaited, f.nextPoll = newest, newest.at.Add(f.cfg.Archive.MaxLoss+firstPollDelay)
	}
	if f.awaited.at.IsZero() {
		f.archivedUntil = newest.at
	}
	latest := f.nextFullPlan
	if term := newest.state.CommandTerm; term != f.term { // a new leader may use other encryption keys
		f.term, latest = term, newest.at.Add(f.cfg.Archive.MaxLoss)
	}
	if !f.needsRecheck() {
		f.recheckSince = time.Time{}
	} else if f.recheckSince.IsZero() {
		f.recheckSince, latest = newest.at, newest.at
	}
	if latest.Before(f.nextFullPlan) {
		f.nextFullPlan = latest
	}
}

// checkLag compares the end of the archive with the write that the follower expects there, and
// raises an alarm if the write is overdue. end and err are the results of pollArchive.
func (f *followerMonitor) checkLag(now time.Time, end archive.Point, err error) {
	switch age := now.Sub(f.awaited.at); {
	case f.awaited.at.IsZero():
	case err == nil && end.Revision >= f.awaited.state.Revision:
		if f.archivedUntil = f.awaited.at; end.Time.After(f.archivedUntil) && !end.Time.After(now) {
			// end.Time is by the leader's clock, so it is ignored if it lies in the future.
			f.archivedUntil = end.Time
		}
		f.seen, f.awaited = f.awaited, chunkBoundary{}
		f.update(func(*archive.Status) {
			f.saved.BehindSince = time.Time{}
			f.alarm = catalog.Alarm{}
			f.seenRevision = end.Revision
		})
	case !now.Before(f.nextPoll):
		f.listFromIndex = 0
		if err == nil {
			f.nextPoll = now.Add(checkInterval)
		}
		f.noteLag()
		f.update(func(*archive.Status) {
			if err == nil && age >= f.cfg.Archive.MaxLoss+followerGrace {
				f.alarm = catalog.Alarm{Err: fmt.Errorf("the archive that this member sees lacks revision %d after %v", f.awaited.state.Revision, age.Round(time.Second)),
					Advice: "if the leader's archive is fine, this member has another one: give all members the same bucket, or mount the shared directory"}
			}
		})
	}
}

// noteLag saves since when the follower has not seen its changes in the archive. If this member
// begins to upload, the lag that it reports counts from that time.
func (f *followerMonitor) noteLag() {
	f.update(func(*archive.Status) {
		if f.saved.BehindSince.IsZero() && !f.awaited.at.IsZero() {
			f.saved.BehindSince = cmp.Or(f.archivedUntil, f.awaited.at)
		}
	})
}

// pollArchive returns the newest point of the cluster's timeline, or zero if the archive has no
// such timeline. If reviews is true, it also plans a whole restore and updates the archive's
// health.
func (f *followerMonitor) pollArchive(ctx context.Context, reviews bool) (end archive.Point, err error) {
	meta, err := f.readMetadata(ctx)
	if err != nil {
		return end, err
	}
	candidates, err := f.listCandidates(ctx, meta, f.listFromIndex)
	if err != nil {
		return end, err
	}
	own, p := &catalog.OwnerRecord{}, (*catalog.Plan)(nil)
	x, ok := f.committedLog(false).chooseTimeline(candidates, f.savedTimeline())
	if x != nil && ok && x.isFinal() {
		own = x.record
		f.decryption.require(x.objects.Chunks, false)
		if o := x.objects.NewestObject(); o != nil {
			end, f.listFromIndex = o.Point(), min(o.Index, max(x.commonIndex, 1))
			f.retainer.retainFrom(o.Index)
			f.update(func(s *archive.Status) { s.Timeline, f.saved.Timeline = o.Timeline, o.Timeline })
		}
	}
	if !reviews || (own.Timeline == "" && f.cfg.DirectoryIDs() == nil) {
		// Without the directory IDs, the member may fail to recognize its cluster's owner record,
		// so it draws no conclusion.
		return end, nil
	}
	if own.Timeline != "" {
		if _, p, err = f.planOwnRestore(ctx, own); err != nil {
			return end, err
		}
	}
	pause := maxPruneInterval
	f.updateHealth(own, p)
	if f.needsRecheck() {
		f.recheckSince = cmp.Or(f.recheckSince, time.Now())
		if x == nil && !f.wasUnreliable {
			// Only the leader can tell whether the first base backup is still missing, or this
			// member is configured with another archive. So allow some time before reporting it.
			f.update(func(*archive.Status) { f.graceUntil = f.recheckSince.Add(f.cfg.Archive.MaxLoss + followerGrace) })
		}
		pause = min(time.Since(f.recheckSince)/8, checkInterval)
	}
	f.nextFullPlan = time.Now().Add(pause)
	return end, nil
}
