package statuspage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv"
)

const (
	contactLimit  = 3 * time.Second // a member is considered down if the leader has not heard from it for longer than this
	electionLimit = 5 * time.Second // an election that takes longer than this indicates a problem
	certLimit     = 7 * 24 * time.Hour
	lagLimit      = 10_000
)

// health is the sentence at the top of the page, in the form "State: Summary: Next."
type health struct {
	Level   string // ok, warn or bad
	State   string
	Summary string
	Next    string
	More    string // further information, in complete sentences
}

// member is a row in the page's list of members.
type member struct {
	replkv.MemberStatus
	Role    string
	Since   string // how long it has been the leader
	Self    bool
	Down    bool
	Contact string
	LagText string
	Problem string
	URL     string
}

// members describes all members, as far as this one can tell. The leader is in contact with all the
// others, while a follower is in contact only with the leader. If there is no leader, a member asks
// all the others for their votes, and learns which of them respond.
func members(s *replkv.Status, now time.Time) []member {
	role := "voter"
	if s.LeaderID != "" {
		role = "follower"
	}
	var out []member
	for _, m := range s.Members {
		row := member{MemberStatus: m, Role: role, Self: m.ID == s.ID, Contact: "-", LagText: "-"}
		leads := m.ID == s.LeaderID
		switch {
		case row.Self:
			row.Role, row.Down, row.Contact = s.Role, s.Err != nil, "this member"
		case leads:
			row.Role, row.Contact = "leader", contact(s.LastContact, now)
		case s.Role == "leader":
			row.Down, row.Contact = now.Sub(m.LastContact) > contactLimit, contact(m.LastContact, now)
			if m.Lag == 0 || m.Lag != s.LastLogIndex { // otherwise it has not answered this leader yet
				row.LagText = count(m.Lag)
			}
		case s.LeaderID == "" && s.Err == nil:
			row.Down, row.Contact = m.LastError != nil, contact(m.LastContact, now)
		}
		if leads && s.LastElection.LeaderID == m.ID {
			row.Since = short(now.Sub(s.LastElection.At))
		}
		if m.Nonvoter && row.Role != "stopped" {
			if row.Role = "non-voter"; m.Spare {
				row.Role = "spare"
			}
		}
		if row.Down && m.LastError != nil {
			row.Problem = reason(m.LastError)
		}
		out = append(out, row)
	}
	slices.SortFunc(out, func(a, b member) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

func contact(t, now time.Time) string {
	switch {
	case t.IsZero():
		return "never"
	case now.Sub(t) < contactLimit:
		return "now"
	}
	return ago(t, now)
}

// reason returns only the last part of a gRPC error, because the first part is always the same.
func reason(err error) string {
	text := strings.Trim(err.Error(), `" `)
	for _, before := range []string{"desc = ", ": "} {
		if i := strings.LastIndex(text, before); i >= 0 {
			text = text[i+len(before):]
		}
	}
	return text
}

// judge returns the sentence at the top of the page. began is when the page was created.
func judge(s *replkv.Status, members []member, now, began time.Time) health {
	if s.Err != nil {
		return stopped(s.Err)
	}
	if len(members) == 0 {
		return health{"bad", "Not joined", "This member is waiting to be added to its cluster",
			fmt.Sprintf("add member %s at %s on a member of the cluster", s.ID, s.Addr), ""}
	}
	var down, other []string
	voters := 0
	for _, m := range members {
		if !m.Nonvoter {
			voters++
		}
		if m.Down && !m.Nonvoter {
			down = append(down, m.ID)
		} else if m.Down {
			other = append(other, m.ID)
		}
	}
	if s.LeaderID == "" {
		lost := now.Sub(s.LastContact)
		return leaderless(voters, down, min(lost, now.Sub(began)))
	}
	if s.Health.State == replkv.Unavailable {
		return health{"bad", "Unavailable", sentence(s.Health.Reason), investigate, ""}
	}
	if len(down) > 0 {
		return health{"warn", "Degraded", fmt.Sprintf("%d of %d voters answer, and %s", voters-len(down), voters, losses(voters, len(down), "more may fail")),
			"start " + named(down) + " again", replace}
	}
	if summary, next := trouble(s, members, now); summary != "" {
		return health{"warn", "Degraded", summary, next, ""}
	}
	switch {
	case len(other) > 0:
		return health{"warn", "Degraded", "All voters answer, but not " + named(other), "start " + named(other) + " again", replace}
	case s.Health.State == replkv.Degraded:
		return health{"warn", "Degraded", sentence(s.Health.Reason), investigate, ""}
	case s.Role != "leader":
		return health{"ok", "Serving", fmt.Sprintf("Member %s is the leader, and this member follows it", s.LeaderID),
			fmt.Sprintf("see the page of member %s, which knows the state of all members", s.LeaderID), ""}
	case upgradable(s):
		return health{"ok", "Healthy", fmt.Sprintf("All members answer and know format %d, but the cluster has format %d", s.NewestFormat, s.Format),
			"upgrade the cluster when you no longer need to go back to the previous release", "Call DB.Upgrade, or run: replkv upgrade"}
	case voters == 1:
		return health{"ok", "Healthy", "The only voter works", nothing, "To survive the loss of a machine, run three members."}
	}
	return health{"ok", "Healthy", fmt.Sprintf("All %d voters answer, and %s", voters, losses(voters, 0, "may fail")), nothing, ""}
}

const (
	investigate = "check the disks and the network of the members, and read their logs"
	nothing     = "there is nothing to do"
	replace     = "If it will not come back, remove it, and add a new member with an empty directory."
)

// sentence capitalizes a reason, which is never empty.
func sentence(reason string) string { return strings.ToUpper(reason[:1]) + reason[1:] }

// leaderless describes a cluster that has had no leader for the given time.
func leaderless(voters int, down []string, lost time.Duration) health {
	up, quorum := voters-len(down), voters/2+1
	switch {
	case lost < electionLimit:
		return health{"warn", "Electing", "There is no leader at the moment", "wait, because an election takes a few seconds", ""}
	case up < quorum:
		return health{"bad", "No quorum", fmt.Sprintf("%d of %d voters answer, and %d are needed", up, voters, quorum),
			"start " + named(down) + " again, with their own directories",
			"Until then, writes fail, and so do reads without the option Local. If too few members can ever come back, recover the cluster from one that is left."}
	}
	return health{"bad", "No leader", fmt.Sprintf("%d of %d voters answer, but none was elected", up, voters),
		"check that the members can reach each other, and read their logs", ""}
}

// trouble returns a problem in a working cluster, as far as this member can tell.
func trouble(s *replkv.Status, members []member, now time.Time) (summary, next string) {
	for _, m := range members {
		if m.Lag > lagLimit && !m.Down {
			return "Member " + m.ID + " is catching up", "wait until it has"
		}
	}
	switch {
	case s.Disk != "ok":
		return "The disk of this member is " + s.Disk, "check for a full or slow disk, and transfer leadership to another member"
	case s.QuotaExceeded:
		return "Writes are refused, because the quota is exceeded", "delete keys, and compact the history"
	case s.CommitIndex > s.AppliedIndex+lagLimit:
		return "This member is catching up", "wait until it has"
	case !s.MayVote && !nonvoter(s):
		return "This member may not vote until it has caught up", "wait until it has"
	case !s.CertificateExpires.IsZero() && s.CertificateExpires.Sub(now) < certLimit:
		return "The certificate of this member expires " + until(s.CertificateExpires, now), "renew it"
	}
	return "", ""
}

// upgradable reports whether all members know a newer format than the cluster has.
func upgradable(s *replkv.Status) bool {
	return s.NewestFormat > s.Format && !slices.ContainsFunc(s.Members, func(m replkv.MemberStatus) bool { return m.NewestFormat < s.NewestFormat })
}

func nonvoter(s *replkv.Status) bool {
	return slices.ContainsFunc(s.Members, func(m replkv.MemberStatus) bool { return m.ID == s.ID && m.Nonvoter })
}

// stopped describes a store that was stopped by an error, and what to do about it.
func stopped(err error) health {
	h := health{"bad", "Stopped", "This member has stopped", "start it again", "The reason is: " + err.Error()}
	switch {
	case errors.Is(err, replkv.ErrRemoved):
		h.Summary, h.Next = "An operator has removed this member", "switch it off"
	case errors.Is(err, replkv.ErrStaleIdentity), errors.Is(err, replkv.ErrCorrupt):
		h.Next = "remove it from the cluster, and add it again with an empty directory"
	case errors.Is(err, replkv.ErrFormatTooNew):
		h.Next = "start it with a newer release"
	case err == replkv.ErrClosed:
		h.Summary, h.More = "The application has closed this member", ""
	}
	return h
}

// losses describes how many more voters may fail.
func losses(voters, down int, mayFail string) string {
	if spare := (voters-1)/2 - down; spare > 0 {
		return fmt.Sprintf("%d %s", spare, mayFail)
	}
	return "the next loss stops the cluster"
}

// named returns "member a" or "members a, b and c".
func named(ids []string) string {
	if n := len(ids); n > 1 {
		return "members " + strings.Join(ids[:n-1], ", ") + " and " + ids[n-1]
	}
	return "member " + strings.Join(ids, "")
}
