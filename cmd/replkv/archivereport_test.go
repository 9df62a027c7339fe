package main

import (
	"strings"
	"testing"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// Only the leader uploads, so an archive on the followers alone protects nothing.
func TestLeaderWithoutArchive(t *testing.T) {
	s := threeMembers()
	s.Answers["3"].Archive = &replkvv1.ArchiveStatus{}
	if r := s.report(); r.Health != health.ClusterDegraded || !strings.Contains(r.Summary, "the leader 2 has no archive, unlike member 3") || !strings.Contains(r.Next, "--archive") {
		t.Errorf("with an archive on a follower: %s, %q, %q", r.Health, r.Summary, r.Next)
	}
	s.Answers["2"].Archive = &replkvv1.ArchiveStatus{Revision: 7}
	if r := s.report(); r.Health != health.ClusterHealthy || r.Archive == nil || r.Archive.Revision != 7 {
		t.Errorf("with an archive on the leader: %s, %q, %+v", r.Health, r.Summary, r.Archive)
	}
}
