package statuspage

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
)

var now = time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)

// leader returns the status of member a, which leads b and c.
func leader() *replkv.Status {
	s := &replkv.Status{ID: "a", Addr: "a:1", Role: "leader", LeaderID: "a", LastContact: now, Disk: "ok", MayVote: true}
	for _, id := range []string{"a", "b", "c"} {
		s.Members = append(s.Members, replkv.MemberStatus{Member: replkv.Member{ID: id, Addr: id + ":1"}, LastContact: now})
	}
	return s
}

// lose makes a member unreachable.
func lose(s *replkv.Status, i int) {
	s.Members[i].LastContact = now.Add(-time.Minute)
	s.Members[i].LastError = errors.New(`rpc error: code = Unavailable desc = connection error: desc = "transport: Error while dialing: dial tcp: connection refused"`)
}

func follower(s *replkv.Status) { s.Role, s.LeaderID = "follower", "b" }

func candidate(s *replkv.Status) { s.Role, s.LeaderID = "candidate", "" }

func TestJudge(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*replkv.Status)
		want   string // the sentence
	}{
		"healthy": {func(*replkv.Status) {}, "ok: All 3 voters answer, and 1 may fail: there is nothing to do"},
		"alone":   {func(s *replkv.Status) { s.Members = s.Members[:1] }, "ok: The only voter works: there is nothing to do"},
		"all members know a newer format": {func(s *replkv.Status) {
			s.Format, s.NewestFormat = 1, 2
			for i := range s.Members {
				s.Members[i].NewestFormat = 2
			}
		}, "ok: All members answer and know format 2, but the cluster has format 1: upgrade the cluster when you no longer need to go back to the previous release"},
		"only this member knows a newer format": {func(s *replkv.Status) { s.Format, s.NewestFormat, s.Members[0].NewestFormat = 1, 2, 2 },
			"ok: All 3 voters answer, and 1 may fail: there is nothing to do"},
		"a follower has heard of a problem": {func(s *replkv.Status) {
			follower(s)
			s.Health = replkv.Health{State: replkv.Degraded, Reason: "member c does not follow the leader"}
		}, "warn: Member c does not follow the leader: check the disks and the network of the members, and read their logs"},
		"writes are stuck after a loss": {func(s *replkv.Status) {
			lose(s, 2)
			s.Health = replkv.Health{State: replkv.Unavailable, Reason: "writes have been held up for 4s"}
		}, "bad: Writes have been held up for 4s: check the disks and the network of the members, and read their logs"},
		"a voter is down": {func(s *replkv.Status) { lose(s, 2) },
			"warn: 2 of 3 voters answer, and the next loss stops the cluster: start member c again"},
		"a non-voter is down": {func(s *replkv.Status) { lose(s, 2); s.Members[2].Nonvoter = true },
			"warn: All voters answer, but not member c: start member c again"},
		"a member lags": {func(s *replkv.Status) { s.Members[1].Lag = 20_000 }, "warn: Member b is catching up: wait until it has"},
		"follower":      {follower, "ok: Member b is the leader, and this member follows it: see the page of member b, which knows the state of all members"},
		"election": {func(s *replkv.Status) { candidate(s); s.LastContact = now.Add(-time.Second) },
			"warn: There is no leader at the moment: wait, because an election takes a few seconds"},
		"no quorum": {func(s *replkv.Status) { candidate(s); lose(s, 1); lose(s, 2); s.LastContact = now.Add(-time.Minute) },
			"bad: 1 of 3 voters answer, and 2 are needed: start members b and c again, with their own directories"},
		"no leader": {func(s *replkv.Status) { candidate(s); lose(s, 1); s.LastContact = now.Add(-time.Minute) },
			"bad: 2 of 3 voters answer, but none was elected: check that the members can reach each other, and read their logs"},
		"disk":  {func(s *replkv.Status) { s.Disk = "stalled" }, "warn: The disk of this member is stalled: check for a full or slow disk, and transfer leadership to another member"},
		"quota": {func(s *replkv.Status) { follower(s); s.QuotaExceeded = true }, "warn: Writes are refused, because the quota is exceeded: delete keys, and compact the history"},
		"certificate": {func(s *replkv.Status) { s.CertificateExpires = now.Add(50 * time.Hour) },
			"warn: The certificate of this member expires in 2 days: renew it"},
		"new":     {func(s *replkv.Status) { candidate(s); s.Members = nil }, "bad: This member is waiting to be added to its cluster: add member a at a:1 on a member of the cluster"},
		"closed":  {func(s *replkv.Status) { s.Err = replkv.ErrClosed }, "bad: The application has closed this member: start it again"},
		"removed": {func(s *replkv.Status) { s.Err = replkv.ErrRemoved }, "bad: An operator has removed this member: switch it off"},
		"corrupt": {func(s *replkv.Status) { s.Err = replkv.ErrCorrupt }, "bad: This member has stopped: remove it from the cluster, and add it again with an empty directory"},
	} {
		t.Run(name, func(t *testing.T) {
			s := leader()
			c.change(s)
			h := judge(s, members(s, now), now, now.Add(-time.Hour))
			if got := h.Level + ": " + h.Summary + ": " + h.Next; got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

// A member that has just started does not know the leader yet. This must not be reported as an
// outage.
func TestJudgeStart(t *testing.T) {
	s := leader()
	candidate(s)
	s.LastContact = time.Time{}
	if h := judge(s, members(s, now), now, now.Add(-time.Second)); h.State != "Electing" {
		t.Errorf("%+v", h)
	}
}

func TestMembers(t *testing.T) {
	s := leader()
	lose(s, 1)
	s.Members[1].Lag = 1234
	b := members(s, now)[1]
	if !b.Down || b.Contact != "1 min ago" || b.LagText != "1,234" || b.Problem != "connection refused" {
		t.Errorf("%+v", b)
	}
	follower(s)
	if c := members(s, now)[2]; c.Down || c.Contact != "-" || c.LagText != "-" {
		t.Errorf("a follower cannot know the state of another one: %+v", c)
	}
}

// TestLimitsAreDocumented compares this package's copies of the limits, which the public API does
// not export, with docs/limits.md.
func TestLimitsAreDocumented(t *testing.T) {
	doc, err := os.ReadFile("../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{"| leases, and their TTL | " + count(int64(maxLeases)) + ",", "| watches on a member | " + count(int64(maxWatches)) + " |", "| members | " + count(int64(maxMembers)) + " |"} {
		if !strings.Contains(string(doc), row) {
			t.Errorf("docs/limits.md has no %q", row)
		}
	}
}
