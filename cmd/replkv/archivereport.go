package main

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// archiveReport is the part of the status that describes the archive.
type archiveReport struct {
	Timeline     string     `json:"timeline,omitempty"`
	LagSeconds   float64    `json:"lagSeconds"`
	Revision     int64      `json:"revision"`
	BaseRevision int64      `json:"baseRevision"`
	BaseTime     *time.Time `json:"baseTime,omitempty"`
	Gaps         int64      `json:"gaps,omitempty"`
	Error        string     `json:"error,omitempty"`
}

// addArchive adds the leader's archive to a report. Only a survey can see that the leader alone has none.
func (s *survey) addArchive(r *report) {
	leader := s.leader()
	if a := leader.GetArchive(); a != nil {
		r.Archive = &archiveReport{Timeline: a.GetTimeline(), LagSeconds: float64(a.GetLagMillis()) / 1000, Revision: a.GetRevision(),
			BaseRevision: a.GetBaseRevision(), BaseTime: timeOf(a.GetBaseTime()), Gaps: a.GetGaps(), Error: a.GetError()}
		return
	}
	for _, id := range slices.Sorted(maps.Keys(s.answers)) {
		if leader != nil && r.Health == healthy && s.answers[id].GetArchive() != nil {
			r.Health, r.Summary = degraded, fmt.Sprintf("nothing is archived, because the leader %s has no archive, unlike member %s", r.Leader, id)
			r.Next = "start all members with the same --archive"
		}
	}
}

func (a *archiveReport) text(now time.Time) string {
	text := "has no verified base yet"
	if a.BaseTime != nil {
		text = fmt.Sprintf("lags %.1fs, restores up to revision %d, newest verified base at revision %d from %s ago",
			a.LagSeconds, a.Revision, a.BaseRevision, short(max(0, now.Sub(*a.BaseTime))))
	}
	if a.Gaps > 0 {
		text += fmt.Sprintf("; %d new gaps, see: replkv archive ls", a.Gaps)
	}
	if a.Error != "" {
		text += "; " + escaped(a.Error)
	}
	return text
}
