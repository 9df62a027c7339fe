package archiver

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file reports the condition of the archive to the member's status and health check.

// archiveHealth is what a member has concluded from its latest listings of the archive.
type archiveHealth struct {
	unreliable    error       // why a restore might not return the cluster's data; see catalog.Plan.CheckReliable
	graceUntil    time.Time   // a follower does not report unreliable before this time
	wasUnreliable bool        // unreliable was set before the restart, so no new grace period applies
	seenRevision  kv.Revision // the newest revision that this member, as a follower, has found in the archive
	// awaitsFirstBase is true if the cluster was restored without a branch point, so that none of
	// its writes can be restored until its first base backup. firstBaseCheckTried is true once the
	// member has tried to find that out, even if it failed.
	awaitsFirstBase, firstBaseCheckTried bool
	alarm                                catalog.Alarm
	forkCheckedTimeline                  string         // the own timeline, once this leader has checked it for other branches
	everForkChecked                      bool           // forkCheckedTimeline has been set since Open
	restoredFrom                         catalog.Origin // zero unless this member's own directory was restored
	livenessAlarm                        catalog.Alarm  // set if too many liveness markers cannot be deleted
	publishedSuspectUpTo                 uint64         // the highest savedState.SuspectUpTo that needs no further marker in the archive
	successor                            string         // the timeline of a restored cluster that has replaced this one; set only without a leader
	// planTimelines has the objects of the timelines that a restore of the newest data reads, as of
	// the latest full check.
	planTimelines map[string]*catalog.TimelineObjects
}

// initialHealth returns what a starting member assumes about the archive until it has listed it.
func initialHealth(m savedState, o catalog.Origin) archiveHealth {
	fresh := m.Timeline == ""
	v := archiveHealth{wasUnreliable: m.Unreliable, awaitsFirstBase: m.AwaitsFirstBase || (fresh && o.Timeline != "" && !o.HasBranchPoint()), firstBaseCheckTried: !fresh || o.Timeline != ""}
	v.restoredFrom = o
	if m.Unreliable || (fresh && !o.HasBranchPoint()) {
		// A member that was just restored up to a branch point has read all the objects that lead
		// there, so it assumes no problem.
		v.unreliable = catalog.ErrUnchecked
	}
	return v
}

// Report contains what a member's health check needs to know about the archive, in addition to
// archive.Status.
type Report struct {
	Alarm catalog.Alarm
	// RestoreAtRisk says why a restore might not return this cluster's current data. Unlike an Alarm, the
	// cluster resolves it without an operator.
	RestoreAtRisk error
	// BlocksReadiness is true if the member must not report itself as ready yet, because its cluster was
	// restored and may have no base backup that new writes could follow.
	BlocksReadiness bool
	// Superseded is set if a cluster that was restored from the archive has replaced this one.
	Superseded error
}

// restoredFromOldData reports whether st was restored from data below format 4, and so without a
// branch point. A revision above BootstrapGap shows the restore. Such data brings no clock, so all
// running time is that of the present term. A newly joined member has only this evidence until it has
// polled the archive.
func restoredFromOldData(st *store.State) bool {
	c := &st.Clock
	return st.Revision > command.BootstrapGap && c.Running == c.Led
}

// Report returns the archive's condition for the health check. It does not block.
func (u *Uploader) Report() Report {
	st, keyUnverified := u.cfg.State.State(), u.decryption.hasUnverifiedKey(u.encryptionKey)
	_, _, leads := u.cfg.Node.Leader()
	u.mu.Lock()
	defer u.mu.Unlock()
	r := Report{Alarm: u.worstAlarm(), RestoreAtRisk: u.unreliable, Superseded: supersededBy(u.successor),
		BlocksReadiness: u.awaitsFirstBase || (!u.firstBaseCheckTried && restoredFromOldData(&st))}
	if time.Now().Before(u.graceUntil) && !u.status.Uploading {
		r.RestoreAtRisk = nil
	}
	switch {
	case r.RestoreAtRisk != nil:
	case u.saved.SuspectUpTo != 0 || u.cfg.Dir.HasDiffered():
		r.RestoreAtRisk = catalog.ErrSuspectBase
	case u.archived.at.Before(u.baseListedAt) && u.lag() > u.cfg.Archive.MaxLoss:
		// The grace period for a lag is meant for outages, not for the backlog after a base backup.
		r.RestoreAtRisk = catalog.ErrBacklog
	case leads && (!u.status.Uploading || u.archived.state.Revision < u.inheritedRevision):
		// A new leader cannot know how old the writes are that its predecessor has not archived, so
		// an outage has no grace period.
		r.RestoreAtRisk = catalog.ErrNewLeader
	case leads && (u.forkCheckedTimeline == "" || u.forkCheckedTimeline != u.status.Timeline) && (u.errs[uploadTask] == nil || u.mayHaveForked()):
		// After a recovery, the new timeline is a second branch, and a restore fails until the
		// other one is retired.
		r.RestoreAtRisk = errors.New("this leader has not looked for other branches in the archive yet")
	case keyUnverified && u.cfg.Archive.RestoreEmpty:
		r.RestoreAtRisk = errors.New("this member has not tried its keys on the archive yet")
	}
	return r
}

// mayHaveForked reports whether a person has restored the cluster, and this member has not looked
// for other branches since its start. An outage of the bucket then has no grace period. u.mu must
// be held.
func (u *Uploader) mayHaveForked() bool {
	o := u.restoredFrom
	if own := u.metadata.NewestRecord[u.saved.Timeline]; own != nil {
		o = own.Origin
	}
	return !u.everForkChecked && o.Timeline != "" && !o.AutoRestored
}

var errSuperseded = errors.New("a cluster that was restored from the archive has taken the place of this one")

// supersededBy returns the error for a cluster that the restored cluster with this timeline has
// replaced, or nil for "".
func supersededBy(timeline string) error {
	if timeline == "" {
		return nil
	}
	return fmt.Errorf("%w, with the timeline %s, so this member adds nothing to the archive", errSuperseded, timeline)
}

// worstAlarm returns the most severe alarm, or zero if there is none. u.mu must be held.
func (u *Uploader) worstAlarm() catalog.Alarm {
	for _, a := range []catalog.Alarm{u.alarm, keyAlarm(u.errs[decryptionTask]), u.livenessAlarm} {
		if a.Err != nil {
			return a
		}
	}
	return catalog.Alarm{}
}

// Status returns the progress and the latest error of archiving. It does not block.
func (u *Uploader) Status() archive.Status {
	u.mu.Lock()
	defer u.mu.Unlock()
	s := u.status
	s.Enabled, s.Lag = true, u.lag()
	if !s.Uploading {
		s.Newest, s.Base = archive.Point{}, archive.Point{}
	}
	s.Err = cmp.Or(u.errs[uploadTask], u.errs[baseTask], u.worstAlarm().Err, supersededBy(u.successor), u.errs[pruneTask])
	if u.unreliable != nil {
		s.Err = cmp.Or(s.Err, u.errs[followTask])
	}
	return s
}

// listedTimeline returns the objects of a timeline as of the latest full check. It returns nil if
// the restore plan does not read that timeline.
func (u *Uploader) listedTimeline(timeline string) *catalog.TimelineObjects {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.planTimelines[timeline]
}

// lag returns for how long the archive has lacked changes that this leader has applied, or 0 if the
// member is not the leader. u.mu must be held.
func (u *Uploader) lag() time.Duration {
	if !u.status.Uploading || u.archived.hasChangesOf(u.boundaries.newest()) {
		return 0
	}
	return max(time.Since(u.archived.at), time.Nanosecond)
}
