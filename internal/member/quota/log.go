package quota

import (
	"time"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/tracker"
)

// TrimLog shortens the log whenever the disk is nearly full, or soon will be, until the member
// stops.
func (q *Quota) TrimLog() {
	const notTrimmed = "could not free the space of the log"
	q.trimming.Run(q.cfg.Ctx, func() {
		if q.cfg.Dir.Require(condition.Grade.MaySend) != nil || q.cfg.Failing.Pause(notTrimmed) > 0 { // a repair may need the entries
			return
		}
		keep, tail := q.cfg.Dir.State.State().Index, int64(0)
		if q.cfg.Archived || q.cfg.Dir.HasPeers() { // another member may lead next, and the archive is a moment behind
			tail = q.step.Load()
		}
		if self, _, leads := q.cfg.Node.Leader(); leads {
			for _, s := range q.cfg.Node.Configuration().Servers {
				if p := q.cfg.Peer(string(s.ID)); string(s.ID) != self && follows(p, time.Now()) {
					keep = min(keep, p.Matched)
				}
			}
		}
		if err := q.cfg.Node.TrimLog(keep, tail, q.cfg.Dir.Flush); q.cfg.Ctx.Err() == nil {
			q.cfg.Failing.Report(notTrimmed, err)
		}
	})
}

// followsWithin is how long the log waits for a follower that accepts no append.
const followsWithin = 10 * time.Second

// follows reports whether a follower can still catch up from the log.
func follows(p tracker.Peer, now time.Time) bool {
	return !p.Full && now.Sub(p.Followed) < followsWithin
}
