package timeline

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// A follower looks for a change in the archive once that is older than MaxLoss by firstLook, and then at every
// checkInterval. It raises the alarm when the change is older than MaxLoss by followerGrace.
const firstLook, followerGrace = 10 * time.Second, 25 * time.Second

// follower is an Uploader's work while another member leads. It checks that it sees the leader's uploads and could
// restore them, and releases the part of the log that the archive has.
type follower struct {
	*Uploader
	seen    stop      // the archive has had its revision
	awaited stop      // the first later state with another revision; zero if there is none
	covered time.Time // the archive has had all changes until then; zero if that is not known
	lookAt  time.Time // for awaited
	bytes   int64     // of the log at the latest look
	from    uint64    // where the archive has ended then

	term        uint64    // of the newest command
	reviewAt    time.Time // when to make the whole plan again
	unsureSince time.Time
}

// step looks at the archive if that is due.
func (f *follower) step(ctx context.Context) {
	newest := f.stops.newest()
	f.schedule(newest)
	reviews, overdue := !newest.at.Before(f.reviewAt), !f.awaited.at.IsZero() && !newest.at.Before(f.lookAt)
	if !reviews && !overdue && newest.bytes-f.bytes < f.cfg.LookBytes || f.cfg.Failing.Pause(string(followTask)) > 0 {
		return
	}
	end, err := f.look(ctx, reviews)
	if f.report(ctx, followTask, err) {
		f.bytes = newest.bytes
	}
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		f.update(func(*archive.Status) { f.looked = true }) // an outage alone keeps no member from being ready
	}
	f.judge(newest.at, end, err)
}

// schedule decides when the next look and the next review are due.
func (f *follower) schedule(newest stop) {
	if f.awaited.at.IsZero() && newest.state.Revision > f.seen.state.Revision {
		f.awaited, f.lookAt = newest, newest.at.Add(f.cfg.Archive.MaxLoss+firstLook)
	}
	if f.awaited.at.IsZero() {
		f.covered = newest.at
	}
	latest := f.reviewAt
	if term := newest.state.CommandTerm; term != f.term { // another leader may have other keys
		f.term, latest = term, newest.at.Add(f.cfg.Archive.MaxLoss)
	}
	if !f.unsure() {
		f.unsureSince = time.Time{}
	} else if f.unsureSince.IsZero() {
		f.unsureSince, latest = newest.at, newest.at
	}
	if latest.Before(f.reviewAt) {
		f.reviewAt = latest
	}
}

// judge compares the end of the archive with the change that the follower awaits. err is that of the look.
func (f *follower) judge(now time.Time, end archive.Point, err error) {
	switch age := now.Sub(f.awaited.at); {
	case f.awaited.at.IsZero():
	case err == nil && end.Revision >= f.awaited.state.Revision:
		if f.covered = f.awaited.at; end.Time.After(f.covered) && !end.Time.After(now) { // that is by the leader's clock
			f.covered = end.Time
		}
		f.seen, f.awaited = f.awaited, stop{}
		f.update(func(*archive.Status) { f.memo.Behind, f.alarm, f.followed = time.Time{}, catalog.Alarm{}, end.Revision })
	case !now.Before(f.lookAt):
		f.from = 0
		if err == nil {
			f.lookAt = now.Add(checkInterval)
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

// noteLag records since when the follower has not seen its changes in the archive, so that a writer's lag begins there.
func (f *follower) noteLag() {
	f.update(func(*archive.Status) {
		if f.memo.Behind.IsZero() && !f.awaited.at.IsZero() {
			f.memo.Behind = cmp.Or(f.covered, f.awaited.at)
		}
	})
}

// look returns where the cluster's timeline ends. That is zero if the archive has none.
func (f *follower) look(ctx context.Context, reviews bool) (end archive.Point, err error) {
	all, err := f.claims(ctx)
	if err != nil {
		return end, err
	}
	candidates, err := f.candidates(ctx, all, f.witnesses(), f.from)
	if err != nil {
		return end, err
	}
	own, p := &catalog.Claim{}, (*catalog.Plan)(nil)
	x, ok := f.history(false).choose(candidates, f.remembered())
	if x != nil && ok && x.certain() {
		own = x.claim
		f.keys.need(x.tip.Chunks, false)
		if o := x.tip.Furthest(); o != nil {
			end, f.from = o.Point(), min(o.Index, max(x.proven, 1))
			f.hold.from(o.Index)
			f.update(func(s *archive.Status) { s.Timeline, f.memo.Timeline = o.Timeline, o.Timeline })
		}
	}
	if !reviews || own.Timeline == "" && f.cfg.Directories() == nil { // a claim may name only directories
		return end, nil
	}
	if own.Timeline != "" {
		if _, p, err = f.review(ctx, own); err != nil {
			return end, err
		}
	}
	pause := longestPruneInterval
	if f.conclude(own, p); f.unsure() {
		f.unsureSince = cmp.Or(f.unsureSince, time.Now())
		if x == nil && !f.wasExposed { // only the leader can tell whether a base is missing, or this member has another archive
			f.update(func(*archive.Status) { f.excusedUntil = f.unsureSince.Add(f.cfg.Archive.MaxLoss + followerGrace) })
		}
		pause = min(time.Since(f.unsureSince)/8, checkInterval)
	}
	f.reviewAt = time.Now().Add(pause)
	return end, nil
}
