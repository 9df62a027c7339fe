package statuspage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// justNow is the age up to which a contact is shown as "now".
const justNow = 3 * time.Second

// banner is the sentence at the top of the page, in the form "State: Summary: Next."
type banner struct {
	Level   string // ok, warn, bad or unknown
	State   string
	Summary string
	Next    string
	More    string // further information, in complete sentences
}

// member is a row in the page's list of members.
type member struct {
	replkv.MemberStatus
	Role    string
	Since   string // how long it has been the leader; only the leader itself knows that
	Self    bool
	Contact string
	LagText string
	Problem string
	URL     string
}

// members describes all members. The leader is in contact with all the others, while a follower is
// in contact only with the leader. If there is no leader, a member asks all the others for their votes.
func members(s *replkv.Status, now time.Time) []member {
	var out []member
	for _, m := range s.Members {
		row := member{MemberStatus: m, Role: "voter", Self: m.ID == s.ID, Contact: "-", LagText: "-"}
		if m.Up {
			row.Role = "follower"
		}
		leads := m.ID == s.LeaderID
		switch {
		case row.Self:
			row.Role, row.Down, row.Contact = s.Role, s.Err != nil, "this member"
		case leads:
			row.Role, row.Contact = "leader", contact(s.LastContact, now)
		case s.Role == "leader":
			row.Contact = contact(m.LastContact, now)
			if lagKnown(m) {
				row.LagText = count(m.Lag)
			}
		case s.LeaderID == "" && s.Err == nil:
			row.Contact = contact(m.LastContact, now)
		}
		if leads && row.Self && s.LastElection.LeaderID == m.ID {
			row.Since = input.FormatDuration(now.Sub(s.LastElection.At))
		}
		if m.Nonvoter && row.Role != "stopped" {
			if row.Role = "non-voter"; m.Spare {
				row.Role = "spare"
			}
		}
		if row.Down && m.LastError != nil {
			row.Problem = dial.ReasonOf(m.LastError).Text
		}
		out = append(out, row)
	}
	slices.SortFunc(out, func(a, b member) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// lagKnown reports whether a member has told the leader how much of the log it has.
func lagKnown(m replkv.MemberStatus) bool { return m.MatchIndex > 0 }

// quorumNote returns the note for the top of each tab if the member knows that it has no quorum.
func quorumNote(s *replkv.Status) string {
	cutOff := s.LeaderID == "" || s.Health.Cause == replkv.CauseNoQuorum
	if s.Err != nil || s.Health.State != replkv.Unavailable || !cutOff {
		return ""
	}
	return "This member has no quorum, and may be behind. It shows its own copy of the data."
}

func contact(t, now time.Time) string {
	switch {
	case t.IsZero():
		return "never"
	case now.Sub(t) < justNow:
		return "now"
	}
	return ago(t, now)
}

// headings contains the causes that have a heading of their own.
var headings = map[replkv.HealthCause]string{
	replkv.CauseStopped: "Stopped", replkv.CauseNotJoined: "Not joined", replkv.CauseElection: "Electing",
	replkv.CauseNoQuorum: "No quorum", replkv.CauseNoLeader: "No leader",
}

// headline presents the member's verdict.
func headline(s *replkv.Status) banner {
	v := s.Health
	var voters health.Voters
	for _, m := range s.Members {
		if !m.Nonvoter {
			voters.Add(!m.Down)
		}
	}
	if v.State == replkv.Healthy {
		h := healthy(s, voters)
		h.Next = cmp.Or(v.Advice, h.Next)
		return h
	}
	h := banner{"warn", cmp.Or(headings[v.Cause], sentence(string(v.State))), sentence(v.Reason), v.Advice, ""}
	if v.State == replkv.Unavailable && v.Cause != replkv.CauseElection {
		h.Level = "bad"
	}
	switch {
	case s.Err == replkv.ErrClosed:
		h.Summary = "The application has closed this member"
	case errors.Is(s.Err, replkv.ErrRemoved):
		h.Summary = "An operator has removed this member"
	case s.Err != nil:
		h.Summary, h.More = "This member has stopped", "The reason is: "+s.Err.Error()
	case v.Cause == replkv.CauseNoQuorum:
		h.More = "Until then, writes fail, and so do reads without the option Local."
	case v.Cause == replkv.CauseMember && v.State == replkv.Degraded && voters.Up < voters.All && !health.AboutSpace(v.Reason):
		h.Summary = fmt.Sprintf("%v, and %s", voters, voters.Losses("the cluster"))
	}
	return h
}

// healthy describes a cluster without a problem.
func healthy(s *replkv.Status, voters health.Voters) banner {
	const nothing = "there is nothing to do"
	switch {
	case s.Role != "leader":
		return following(s, voters)
	case upgradable(s):
		return banner{"ok", "Healthy", fmt.Sprintf("All members answer and know format %d, but the cluster has format %d", s.NewestFormat, s.Format),
			health.ForUpgrade, "Call DB.Upgrade, or run: replkv upgrade"}
	case voters.All == 1:
		return banner{"ok", "Healthy", "The only voter works", nothing, health.ForFewVoters + " members."}
	}
	return banner{"ok", "Healthy", fmt.Sprintf("All %d voters answer, and %s", voters.All, voters.Losses("the cluster")), nothing, ""}
}

// following describes a cluster in which a follower knows of no problem.
func following(s *replkv.Status, voters health.Voters) banner {
	h := banner{
		Level:   "ok",
		State:   "Healthy",
		Summary: fmt.Sprintf("As far as this member knows, all %d voters answer, and %s", voters.All, voters.Losses("the cluster")),
		Next:    "there is nothing to do",
		More:    fmt.Sprintf("This member follows member %s, whose page has the details of all members.", s.LeaderID),
	}
	switch {
	case slices.ContainsFunc(s.Members, func(m replkv.MemberStatus) bool { return !m.Nonvoter && !m.Up }):
		h.Level = "unknown"
		h.State = "Following"
		h.Summary = fmt.Sprintf("The leader %s has not said whether all voters answer", s.LeaderID)
		h.Next = "see its page"
		h.More = ""
	case voters.All == 1:
		h.Summary = "As far as this member knows, the only voter works"
	}
	return h
}

// sentence capitalizes a text, which is never empty.
func sentence(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// upgradable reports whether all members know a newer format than the cluster has.
func upgradable(s *replkv.Status) bool {
	return s.NewestFormat > s.Format && !slices.ContainsFunc(s.Members, func(m replkv.MemberStatus) bool { return m.NewestFormat < s.NewestFormat })
}
