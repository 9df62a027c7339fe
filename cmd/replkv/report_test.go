package main

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// threeMembers returns the survey of a healthy cluster that is led by member 2.
func threeMembers() *survey {
	now := time.Now().Add(-time.Hour) // the members' clocks may differ from the operator's
	s := newSurvey(7 * 24 * time.Hour)
	table := []*replkvv1.Member{}
	for _, id := range []string{"1", "2", "3"} {
		table = append(table, &replkvv1.Member{Id: id, Address: "host" + id + ":7000", Voter: true,
			Peer: &replkvv1.PeerState{LastContact: timestamppb.New(now)}})
	}
	for _, m := range table {
		res := &replkvv1.StatusResponse{Id: m.GetId(), Address: m.GetAddress(), Role: "follower", Ready: true, Disk: "ok", MayVote: true,
			MembershipIndex: 1, StateBytes: 6 << 20, Cluster: []byte("0123456789abcdef"), Version: "v1.2.3", Health: "healthy"}
		for _, m := range table {
			res.Members = append(res.Members, proto.CloneOf(m))
		}
		s.Answers[m.GetId()] = res
	}
	s.Answers["2"].Role = "leader"
	s.Answers["2"].LastElection = &replkvv1.Election{LeaderId: "2", At: timestamppb.New(now.Add(-4 * time.Minute))}
	return s
}

// lose makes a member look as if neither the leader nor the operator has been able to reach it for
// the given time.
func (s *survey) lose(id string, ago time.Duration) {
	delete(s.Answers, id)
	s.Failures["host"+id+":7000"] = dial.ParseReason("connection refused")
	s.unheard(id, ago)
}

func (s *survey) unheard(id string, ago time.Duration) {
	for _, m := range s.Answers["2"].GetMembers() {
		if m.GetId() == id {
			m.Peer.LastContact = timestamppb.New(m.GetPeer().GetLastContact().AsTime().Add(-ago))
			m.Peer.LastError = "connection refused"
			m.Peer.Lag = 5
			m.Peer.Down = ago > 0
		}
	}
}

func (s *survey) stuck() {
	res := s.Answers["2"]
	res.Health, res.HealthCause = "unavailable", "slow"
	res.HealthReason, res.HealthAdvice = "writes have been held up for 4s", "check the disks and the network"
}

func (s *survey) exceedsQuota(id string) {
	s.judges(id, replkv.CauseQuota)
	s.Answers[id].QuotaExceeded = true
}

func (s *survey) noLeader() {
	for _, res := range s.Answers {
		res.Role, res.Ready = "follower", false
	}
}

func TestReport(t *testing.T) {
	for _, c := range []struct {
		name    string
		change  func(*survey)
		health  health.ClusterState
		summary string
		next    string
		row     string // the table must contain this
	}{
		{"healthy", func(*survey) {}, health.ClusterHealthy, "all 3 voters answer, 1 may fail", "nothing", "2   host2:7000  leader"},
		{"one down", func(s *survey) { s.lose("3", 4*time.Minute) }, health.ClusterDegraded, "2 of 3 voters answer, the next loss stops it", "start 3 again",
			"3   host3:7000  DOWN      5    4m    -     -              -     -        connection refused"},
		{"writes are stuck", func(s *survey) {
			s.stuck()
		},
			health.ClusterNoQuorum, "writes have been held up for 4s", "check the disks and the network", ""},
		{"died before the election", func(s *survey) { s.lose("3", time.Minute); s.Answers["2"].LastLogIndex = 5 }, health.ClusterDegraded, "2 of 3", "start 3 again", "DOWN      -    1m"},
		{"writes are stuck after a loss", func(s *survey) {
			s.lose("3", time.Minute)
			s.stuck()
		}, health.ClusterNoQuorum, "held up for 4s; 2 of 3 voters answer", "check the disks and the network", "DOWN"},
		{"a follower cannot reach the leader", func(s *survey) {
			s.Answers["1"].Ready, s.Answers["1"].Health, s.Answers["1"].HealthReason = false, "unavailable", "member 1 cannot reach the leader 2"
			s.Answers["1"].HealthAdvice = "check the network between 1 and 2"
		}, health.ClusterDegraded, "cannot reach the leader 2", "between 1 and 2", ""},
		{"an old release tries to join", func(s *survey) {
			s.Answers["2"].Format, s.Answers["3"].Cluster, s.Answers["3"].Ready = 2, nil, false
			s.unheard("3", time.Minute)
		},
			health.ClusterDegraded, "2 of 3", "start 3 with the release", "does not know the cluster's format"},
		{"just died", func(s *survey) { s.lose("3", 0) }, health.ClusterDegraded, "2 of 3", "start 3 again", "DOWN"},
		{"majority down", func(s *survey) { s.lose("1", 0); s.lose("3", 0); s.noLeader() }, health.ClusterNoQuorum, "1 of 3 voters answer, 2 are needed", "start 1 and 3 again", "DOWN"},
		{"election", func(s *survey) { s.noLeader() }, health.ClusterNoQuorum, "3 of 3 voters answer, but there is no leader", "in a few seconds", ""},
		{"cut off from the leader", func(s *survey) { s.unheard("1", time.Minute) }, health.ClusterDegraded, "2 of 3 voters", "between 2 and 1", "CUT OFF"},
		{"clients have another port", func(s *survey) {
			delete(s.Answers, "1")
			s.Failures["host1:7000"] = dial.ParseReason("unknown service replkv.v1.Cluster")
		}, health.ClusterHealthy, "all 3 voters", "nothing", "1   host1:7000  up"},
		{"store stopped", func(s *survey) { s.Answers["1"].Error = "disk failed" }, health.ClusterDegraded, "2 of 3 voters", "restart 1", "STOPPED"},
		{"stopped on damage", func(s *survey) { s.Answers["1"].Error, s.Answers["1"].Corrupt = "state: data is corrupt", true }, health.ClusterDegraded, "2 of 3 voters", "move its directory aside", "STOPPED"},
		{"damaged", func(s *survey) {
			own := s.Answers["1"]
			own.Health, own.HealthCause, own.HealthReason, own.HealthAdvice = "degraded", "damage", "000007.blob", "wait for the repair"
		}, health.ClusterDegraded, "member 1: 000007.blob", "wait for the repair", ""},
		{"repaired", func(s *survey) { s.Answers["1"].Upkeep = &replkvv1.Upkeep{Kept: []string{"data/kept-7"}} }, health.ClusterHealthy, "all 3 voters", "delete data/kept-7", ""},
		{"disk", func(s *survey) {
			s.judges("2", replkv.CauseDisk)
			s.Answers["2"].Disk = "stalled"
		}, health.ClusterDegraded, "member 2: its disk is stalled", "replkv member lead", ""},
		{"full disk", func(s *survey) {
			s.Answers["2"].Disk = "full"
			for id := range s.Answers {
				s.exceedsQuota(id)
			}
		}, health.ClusterDegraded, "writes are refused: the disk of 2 is full", "free space on the disk of 2", "full"},
		{"election with a loss", func(s *survey) { s.lose("3", 0); s.noLeader() }, health.ClusterNoQuorum, "2 of 3 voters answer, but there is no leader", "start 3 again", ""},
		{"lags", func(s *survey) { s.Answers["1"].Ready = false }, health.ClusterDegraded, "member 1: it is catching up", "wait until 1", ""},
		{"quota", func(s *survey) { s.exceedsQuota("2") }, health.ClusterDegraded, "writes are refused", "replkv compact", ""},
		{"quota with a loss", func(s *survey) { s.lose("3", 0); s.exceedsQuota("2") }, health.ClusterDegraded, "2 of 3 voters answer, the next loss stops it; writes are refused", "replkv compact", "DOWN"},
		{"certificate", func(s *survey) {
			s.Answers["3"].CertificateExpires = timestamppb.New(time.Now().Add(50 * time.Hour))
		}, health.ClusterDegraded, "its certificate expires soon", "renew the certificate of 3", "2d"},
		{"another cluster", func(s *survey) { s.Answers["3"].Cluster = []byte("x"); s.unheard("3", time.Minute) }, health.ClusterDegraded, "another cluster also accepts writes: 3 at host3:7000", "stop the members of the other", "another cluster"},
		{"empty disk began a cluster", func(s *survey) {
			s.unheard("1", time.Minute)
			s.Answers["1"].Role, s.Answers["1"].MembershipIndex, s.Answers["1"].Members = "leader", 0, s.Answers["1"].GetMembers()[:1]
		}, health.ClusterDegraded, "2 of 3 voters", "between 2 and 1", "1   host1:7000  CUT OFF"},
		{"empty disk of an initial member began another cluster", func(s *survey) {
			for _, res := range s.Answers {
				res.MembershipIndex = 1
			}
			one := s.Answers["1"]
			one.Cluster, one.Role, one.Members = []byte("x"), "leader", one.GetMembers()[:1]
			s.unheard("1", time.Minute)
		}, health.ClusterDegraded, "another cluster also accepts writes: 1 at host1:7000", "stop the members of the other", "2   host2:7000  leader"},
		{"nothing answers", func(s *survey) { s.lose("1", 0); s.lose("3", 0); s.lose("2", 0) }, health.ClusterNoQuorum, "no member answers: host1:7000: connection refused", "--endpoints", ""},
		{"not joined", func(s *survey) {
			s.Answers = map[string]*replkvv1.StatusResponse{"4": {Id: "4", Address: "host4:7000", AwaitsAdd: true}}
		}, health.ClusterNoQuorum, "member 4 has not joined", "replkv member add 4 host4:7000", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := threeMembers()
			c.change(s)
			r := s.report()
			var page bytes.Buffer
			if err := r.print(&page, false); err != nil {
				t.Fatal(err)
			}
			if r.Health != c.health || !strings.Contains(r.Summary, c.summary) || !strings.Contains(r.Next, c.next) || !strings.Contains(page.String(), c.row) {
				t.Errorf("want %s, %q, %q, %q:\n%s", c.health, c.summary, c.next, c.row, &page)
			}
			if lines := strings.Split(strings.TrimSpace(page.String()), "\n"); !strings.HasPrefix(lines[len(lines)-1], "next: ") {
				t.Errorf("the last line does not say what to do next:\n%s", &page)
			}
			t.Log("\n" + page.String())
		})
	}
}

func TestSummaryNamesTheMemberOnce(t *testing.T) {
	for reason, want := range map[string]string{
		"on member 1: could not compact": "member 1: could not compact",
		"member 1 has damaged files":     "member 1 has damaged files",
		"member 12 differs":              "member 1: member 12 differs",
	} {
		s := threeMembers()
		own := s.Answers["1"]
		own.Health, own.HealthCause, own.HealthReason, own.HealthAdvice = "degraded", string(health.CauseFailing), reason, "read the log"
		if r := s.report(); r.Summary != want || r.Members[0].Problem != reason {
			t.Errorf("%q gives the summary %q and the problem %q", reason, r.Summary, r.Members[0].Problem)
		}
	}
}
