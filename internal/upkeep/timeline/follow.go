package timeline

import (
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv/archive"
)

// A follower looks for a change in the archive once that is older than MaxLoss by firstLook, and then at every
// checkInterval. It raises the alarm when the change is older than MaxLoss by followerGrace.
const firstLook, followerGrace = 10 * time.Second, 25 * time.Second

// follower is an Uploader's work while its member does not lead. It checks that it sees the leader's uploads, and
// releases the part of the log that the archive has.
type follower struct {
	*Uploader
	seen    stop      // the archive has had its revision
	awaited stop      // the first later state with another revision; zero if there is none
	lookAt  time.Time // for awaited
	bytes   int64     // of the log at the latest look
	from    uint64    // where the archive has ended then
}

// step looks at the archive if that is due.
func (f *follower) step(ctx context.Context) {
	newest := f.stops.newest()
	if f.awaited.at.IsZero() && newest.state.Revision > f.seen.state.Revision {
		f.awaited, f.lookAt = newest, newest.at.Add(f.cfg.Archive.MaxLoss+firstLook)
	}
	due := newest.bytes-f.bytes >= f.cfg.LookBytes || !f.awaited.at.IsZero() && !newest.at.Before(f.lookAt)
	if !due || f.cfg.Failing.Pause(string(followTask)) > 0 {
		return
	}
	end, err := f.look(ctx)
	if f.report(ctx, followTask, err) {
		f.bytes = newest.bytes
	}
	switch age := newest.at.Sub(f.awaited.at); {
	case ctx.Err() != nil || f.awaited.at.IsZero():
	case err == nil && end.Revision >= f.awaited.state.Revision:
		f.seen, f.awaited = f.awaited, stop{}
		f.update(func(*archive.Status) { f.memo.Behind, f.alarm = time.Time{}, Alarm{} })
	case !newest.at.Before(f.lookAt):
		f.from = 0
		if err == nil {
			f.lookAt = newest.at.Add(checkInterval)
		}
		f.update(func(*archive.Status) {
			if f.memo.Behind.IsZero() {
				f.memo.Behind = f.awaited.at
			}
			if err == nil && age >= f.cfg.Archive.MaxLoss+followerGrace {
				f.alarm = Alarm{fmt.Errorf("the archive that this member sees lacks revision %d after %v", f.awaited.state.Revision, age.Round(time.Second)),
					"if the leader's archive is fine, this member has another one: give all members the same bucket, or mount the shared directory"}
			}
		})
	}
}

// look returns where the cluster's timeline ends. That is zero if the archive has none.
func (f *follower) look(ctx context.Context) (end archive.Point, err error) {
	all, err := f.claims(ctx)
	if err != nil {
		return end, err
	}
	candidates, err := f.candidates(ctx, all, f.dirHashes(), f.from)
	if err != nil {
		return end, err
	}
	h := f.history(false)
	for _, x := range candidates {
		h.examine(x)
	}
	x, ok := choose(candidates, f.remembered())
	if x == nil || !ok || x.tip.furthest() == nil { // the claim of an empty timeline may still be overruled
		return end, nil
	}
	o := x.tip.furthest()
	f.from = min(o.index, max(x.proven, 1))
	f.hold.from(o.index)
	f.update(func(s *archive.Status) { s.Timeline, f.memo.Timeline = o.timeline, o.timeline })
	return o.point(), nil
}
