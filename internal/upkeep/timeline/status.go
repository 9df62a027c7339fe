package timeline

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
)

// This file tells the member's verdict what the uploader has seen.

// view is what a member has concluded from its latest looks at the archive.
type view struct {
	exposed      error       // see plan.exposure
	excusedUntil time.Time   // exposed does not count until then
	wasExposed   bool        // at the end of the previous start, which has had that time
	followed     kv.Revision // a follower has seen it in the archive
	// unbased is true for a cluster that was restored without a joint, until it has had a base. looked is true once the member
	// has tried to find that out.
	unbased, looked bool
	alarm           catalog.Alarm
	pile            catalog.Alarm // of signs of life
	told            uint64        // the member's doubt, as far as the archive has it
	successor       string        // see claims.successor; only a member without a leader looks for one
	// lineage has the contents of the timelines that the plan crosses, as the latest complete check has listed them.
	lineage map[string]*catalog.Contents
}

// firstView returns what a member may assume until it has looked at the archive.
func firstView(m memo, o catalog.Origin) view {
	fresh := m.Timeline == ""
	v := view{wasExposed: m.Exposed, unbased: m.Unbased || fresh && o.Timeline != "" && !o.Joins(), looked: !fresh || o.Timeline != ""}
	if m.Exposed || fresh && !o.Joins() { // a restore has just read the way to its joint
		v.exposed = catalog.ErrUnchecked
	}
	return v
}

// Report is what a member's verdict needs beside the Status.
type Report struct {
	Alarm catalog.Alarm
	// Exposed is why a restore would not give this cluster's data, until the cluster has dealt with that by itself.
	Exposed error
	// Withholds is true if the member must not be ready yet.
	Withholds bool
	// Superseded is set if a restored cluster has taken the place of this one.
	Superseded error
}

// Report does not block.
func (u *Uploader) Report() Report {
	st, unproven := u.cfg.State.State(), u.keys.pending(u.key)
	_, _, leads := u.cfg.Node.Leader()
	u.mu.Lock()
	defer u.mu.Unlock()
	r := Report{Alarm: u.worstAlarm(), Exposed: u.exposed, Superseded: supersededBy(u.successor),
		// Until it has looked, a member that has joined knows only that its data has been restored at some time.
		Withholds: u.unbased || !u.looked && st.Format() < command.Format4 && st.Revision > command.FoundingGap}
	if time.Now().Before(u.excusedUntil) && !u.status.Uploading {
		r.Exposed = nil
	}
	switch {
	case r.Exposed != nil:
	case u.memo.Doubt != 0 || u.cfg.Dir.HasDiffered():
		r.Exposed = catalog.ErrDoubted
	case u.done.at.Before(u.basedAt) && u.lag() > u.cfg.Archive.MaxLoss: // the grace is only for outages
		r.Exposed = catalog.ErrBacklog
	case leads && (!u.status.Uploading || u.done.state.Revision < u.inherited && u.errs[uploadTask] == nil): // it cannot know how old the missing writes are
		r.Exposed = catalog.ErrNewLeader
	case unproven && u.cfg.Archive.RestoreEmpty:
		r.Exposed = errors.New("this member has not tried its keys on the archive yet")
	}
	return r
}

var errSuperseded = errors.New("a cluster that was restored from the archive has taken the place of this one")

func supersededBy(timeline string) error {
	if timeline == "" {
		return nil
	}
	return fmt.Errorf("%w, with the timeline %s, so this member adds nothing to the archive", errSuperseded, timeline)
}

// worstAlarm must be called with u.mu held.
func (u *Uploader) worstAlarm() catalog.Alarm {
	for _, a := range []catalog.Alarm{u.alarm, keyAlarm(u.errs[proofTask]), u.pile} {
		if a.Err != nil {
			return a
		}
	}
	return catalog.Alarm{}
}

// Status does not block.
func (u *Uploader) Status() archive.Status {
	u.mu.Lock()
	defer u.mu.Unlock()
	s := u.status
	if s.Enabled, s.Lag = true, u.lag(); !s.Uploading {
		s.Newest, s.Base = archive.Point{}, archive.Point{}
	}
	s.Err = cmp.Or(u.errs[uploadTask], u.errs[baseTask], u.worstAlarm().Err, supersededBy(u.successor), u.errs[pruneTask])
	if u.exposed != nil {
		s.Err = cmp.Or(s.Err, u.errs[followTask])
	}
	return s
}

// lineageOf returns a timeline of the plan as the latest whole check has listed it, or nil.
func (u *Uploader) lineageOf(timeline string) *catalog.Contents {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.lineage[timeline]
}

// lag must be called with u.mu held.
func (u *Uploader) lag() time.Duration {
	if !u.status.Uploading || u.done.hasChangesOf(u.stops.newest()) {
		return 0
	}
	return max(time.Since(u.done.at), time.Nanosecond)
}
