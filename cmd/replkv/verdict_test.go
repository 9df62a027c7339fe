package main

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// judges gives a member a degraded verdict.
func (s *survey) judges(id string, cause replkv.HealthCause) {
	res := s.Answers[id]
	res.Health = "degraded"
	res.HealthCause = string(cause)
	res.HealthReason = "reason of " + id
	res.HealthAdvice = "advice of " + id
}

func TestReportPresentsVerdicts(t *testing.T) {
	for _, c := range []struct {
		name          string
		change        func(*survey)
		health        health.ClusterState
		summary, next string
	}{
		{"the leader's", func(s *survey) { s.judges("2", replkv.CauseMember) }, health.ClusterDegraded, "reason of 2", "advice of 2"},
		{"a follower's own", func(s *survey) { s.judges("1", replkv.CauseFailing) }, health.ClusterDegraded, "reason of 1", "advice of 1"},
		{"leases belong to the cluster", func(s *survey) { s.judges("1", replkv.CauseLeases); s.judges("2", replkv.CauseLeases) }, health.ClusterDegraded, "reason of 2", "advice of 2"},
		{"an unknown cause", func(s *survey) { s.judges("1", "new") }, health.ClusterDegraded, "reason of 1", "advice of 1"},
		{"a follower repeats an earlier one", func(s *survey) { s.judges("1", replkv.CauseMember) }, health.ClusterHealthy, "all 3 voters", "nothing"},
		{"the leader waits longer for a member", func(s *survey) {
			s.unheard("1", 10*time.Second)
			s.Answers["2"].GetMembers()[0].Peer.Down = false
		}, health.ClusterHealthy, "all 3 voters", "nothing"},
		{"the leader has given up on a member", func(s *survey) {
			s.judges("2", replkv.CauseMember)
			s.Answers["2"].GetMembers()[0].Peer.Down = true
		}, health.ClusterDegraded, "2 of 3 voters", "between 2 and 1"},
		{"--cert-warning decides", func(s *survey) {
			s.judges("2", replkv.CauseCertificate)
			s.Answers["2"].CertificateExpires, s.Expiry = timestamppb.New(time.Now().Add(50*time.Hour)), time.Hour
		}, health.ClusterHealthy, "all 3 voters", "nothing"},
	} {
		s := threeMembers()
		c.change(s)
		if r := s.report(); r.Health != c.health || !strings.Contains(r.Summary, c.summary) || !strings.Contains(r.Next, c.next) {
			t.Errorf("%s: %s: %s; next: %s", c.name, r.Health, r.Summary, r.Next)
		}
	}
}
