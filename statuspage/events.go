package statuspage

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/dial"
	"github.com/replkv/replkv/internal/base/input"
)

const (
	keptEvents  = 100
	shownEvents = 20
)

// Recorder keeps the last 100 events of a store in memory for the status page. The zero value is
// ready to use. Each store needs its own Recorder.
type Recorder struct {
	mu     sync.Mutex      // protects the fields below
	events []event         // oldest first
	down   map[string]bool // the members whose latest event says so
}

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
		LeaderChanged: record(r, next.LeaderChanged, election),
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

// record returns a callback that records an event and then calls next, which may be nil.
func record[T any](r *Recorder, next func(T), describe func(T) event) func(T) {
	return func(x T) {
		r.add(describe(x))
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

// notice records which members have gone down or come back since the last status. Without a leader, a member
// that has not been asked is not Down, so only a leader's knowledge brings one back.
func (r *Recorder) notice(s *replkv.Status) {
	var news []event
	r.mu.Lock()
	down := map[string]bool{}
	for _, m := range s.Members {
		switch was := r.down[m.ID]; {
		case m.Down && !was:
			news = append(news, event{Text: "member " + m.ID + " went down", Why: dial.ReasonOf(m.LastError).Text, Bad: true})
		case !m.Down && was && s.LeaderID != "" && (s.Role != "leader" || m.LastError == nil) && s.Health.Cause != replkv.CauseElection:
			news = append(news, event{Text: "member " + m.ID + " came back"})
			continue
		}
		down[m.ID] = m.Down || r.down[m.ID]
	}
	r.down = down
	r.mu.Unlock()
	for _, e := range news {
		r.add(e)
	}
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

func election(e replkv.Election) event {
	switch {
	case e.LeaderID != "":
		return event{At: e.At, Text: "member " + e.LeaderID + " became the leader", Why: e.Reason}
	case e.Planned:
		return event{At: e.At, Text: e.Reason}
	case strings.HasSuffix(e.Reason, " "): // the reason would have named the previous leader, but there was none
		return event{At: e.At, Text: "this member is looking for a leader"}
	}
	return event{At: e.At, Text: "there is no leader", Why: e.Reason, Bad: true}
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
