package statuspage

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/rpc/dial"
)

const (
	keptEvents  = 100
	shownEvents = 20
)

// Recorder keeps the last 100 events of a store in memory for the status page. The zero value is
// ready to use. Each store needs its own Recorder.
type Recorder struct {
	mu         sync.Mutex          // protects the fields below
	events     []event             // oldest first
	members    map[string]presence // what the events say about each member
	hadLeader  bool
	leadership string // the text of the latest event about the leader
}

// presence is what a Recorder has noticed of a member.
type presence int

const (
	unseen   presence = iota // the member has not been up or down yet
	awaited                  // the member is down, and was not seen up before
	present                  // the member answers
	stopped                  // the member has announced its stop, and is down
	departed                 // the member has answered before, and is down
)

// event is something that happened to a store.
type event struct {
	At   time.Time
	Text string
	Why  string
	Bad  bool // needs an operator's attention

	snapshots int // how many consecutive snapshots this event stands for
}

// Listen returns a listener for replkv.Config.Events that records each event and then calls
// next.
func (r *Recorder) Listen(next replkv.EventListener) replkv.EventListener {
	return replkv.EventListener{
		LeaderChanged: record(r, next.LeaderChanged, r.leaderChanged),
		MembershipChanged: record(r, next.MembershipChanged, func(m replkv.Membership) event {
			return event{Text: "the members are now " + memberList(m.Members)}
		}),
		SnapshotTaken: record(r, next.SnapshotTaken, func(e replkv.SnapshotEvent) event {
			return snapshotEvent("a snapshot truncated the log", e)
		}),
		SnapshotSent: record(r, next.SnapshotSent, func(e replkv.SnapshotEvent) event {
			return snapshotEvent(fmt.Sprintf("member %s was too far behind to catch up from the log and was sent the state, %s", e.Peer, input.FormatBytes(e.Bytes)), e)
		}),
		SnapshotInstalled: record(r, next.SnapshotInstalled, func(e replkv.SnapshotEvent) event {
			return snapshotEvent(fmt.Sprintf("this member was too far behind to catch up from the log and received the state, %s", input.FormatBytes(e.Bytes)), e)
		}),
		DiskStalled: record(r, next.DiskStalled, func(e replkv.StallEvent) event {
			if e.Over {
				return event{Text: fmt.Sprintf("the disk works again, after a write that took %v", e.For.Round(time.Millisecond))}
			}
			return event{Text: fmt.Sprintf("the disk is stalled: a write has taken %v so far", e.For.Round(time.Millisecond)), Bad: true}
		}),
		QuotaExceeded: record(r, next.QuotaExceeded, func(e replkv.QuotaEvent) event {
			if e.Exceeded {
				return event{Text: "writes that need space are refused: the quota is exceeded, or a disk is nearly full", Bad: true}
			}
			return event{Text: "all writes are accepted again"}
		}),
		Stopped: record(r, next.Stopped, func(err error) event {
			if err == nil {
				return event{Text: "the store was closed"}
			}
			return event{Text: "the store has stopped: " + err.Error(), Bad: true}
		}),
	}
}

// record returns a callback that records an event and then calls next, which may be nil. An event
// without a text is not recorded.
func record[T any](r *Recorder, next func(T), describe func(T) event) func(T) {
	return func(x T) {
		if e := describe(x); e.Text != "" {
			r.add(e)
		}
		if next != nil {
			next(x)
		}
	}
}

// add records an event. A busy store takes so many snapshots that they would displace all other
// events, so consecutive snapshots are combined into one event.
func (r *Recorder) add(e event) {
	e.At = time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.events); n > 0 && e.snapshots > 0 && r.events[n-1].Text == e.Text {
		e.snapshots += r.events[n-1].snapshots
		r.events = r.events[:n-1]
	}
	if len(r.events) == keptEvents {
		r.events = r.events[1:]
	}
	r.events = append(r.events, e)
}

// leaderChanged describes a change of leader. Further terms without a leader are no news.
func (r *Recorder) leaderChanged(change replkv.Election) event {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := election(change, r.hadLeader)
	if change.LeaderID == "" && e.Text == r.leadership {
		return event{}
	}
	r.leadership = e.Text
	r.hadLeader = r.hadLeader || change.LeaderID != ""
	return e
}

// notice records which members have gone down or come back since the last status. A member that is
// neither up nor down stays as it was. During an election, Down may rest on a request from long ago.
func (r *Recorder) notice(s *replkv.Status) {
	if s.LeaderID == "" && s.Health.Cause == replkv.CauseElection {
		return
	}
	var news []event
	r.mu.Lock()
	members := map[string]presence{}
	for _, m := range s.Members {
		now, e := nextPresence(r.members[m.ID], m)
		members[m.ID] = now
		if e.Text != "" {
			news = append(news, e)
		}
	}
	r.members = members
	r.mu.Unlock()
	for _, e := range news {
		r.add(e)
	}
}

// nextPresence returns a member's presence, and an event if that is news. The absence of a member is
// no alarm if it has not started yet, has announced its stop, or is a spare, as rollouts leave them.
func nextPresence(was presence, m replkv.MemberStatus) (presence, event) {
	name := "member " + m.ID
	switch {
	case m.Up && was == awaited:
		return present, event{Text: name + " answers"}
	case m.Up && (was == stopped || was == departed):
		return present, event{Text: name + " came back"}
	case m.Up:
		return present, event{}
	case !m.Down || was == awaited || was == departed || was == stopped && m.Stopping:
		return was, event{}
	case m.Stopping:
		return stopped, event{Text: name + " was shut down"}
	}
	e := event{Why: dial.ReasonOf(m.LastError).Text}
	if was == unseen && m.LastContact.IsZero() {
		e.Text = name + " does not answer"
		return awaited, e
	}
	e.Text = name + " went down"
	e.Bad = !m.Spare
	return departed, e
}

// newest returns the last n events, newest first.
func (r *Recorder) newest(n int) []event {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := slices.Clone(r.events[max(0, len(r.events)-n):])
	slices.Reverse(out)
	for i, e := range out {
		if e.snapshots > 1 {
			out[i].Text = fmt.Sprintf("%s (%d times in a row)", e.Text, e.snapshots)
		}
	}
	return out
}

func snapshotEvent(text string, e replkv.SnapshotEvent) event {
	if e.Err != nil {
		return event{Text: "a snapshot failed and will be retried: " + e.Err.Error(), Bad: true}
	}
	return event{Text: text, snapshots: 1}
}

// election describes a change of leader. A member that has just started learns of the leader without
// an election, and has none to lose.
func election(e replkv.Election, hadLeader bool) event {
	out := event{At: e.At}
	switch {
	case e.LeaderID != "":
		out.Text = "member " + e.LeaderID + " is the leader"
		out.Why = e.Reason
	case e.Planned:
		out.Text = e.Reason
	case !hadLeader:
		out.Text = "this member is looking for a leader"
	default:
		out.Text = "there is no leader"
		out.Why = e.Reason
		out.Bad = true
	}
	return out
}

func memberList(members []replkv.Member) string {
	var out []string
	for _, m := range members {
		if m.Nonvoter {
			m.ID += " (non-voter)"
		}
		out = append(out, m.ID)
	}
	return strings.Join(out, ", ")
}
