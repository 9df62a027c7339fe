package health

import (
	"reflect"
	"testing"
	"time"
)

// TestProblems pins the texts that earlier releases parse. A follower must reach the same verdict
// from the text alone, and from the kind with any other text.
func TestProblems(t *testing.T) {
	const full = "member b stores no entries, because it waits for a repair and its disk is full"
	for _, c := range []struct {
		change func(*Leading)
		want   Problem
	}{
		{func(*Leading) {}, Problem{}},
		{func(l *Leading) { l.SlowCommits = true }, Problem{ProblemOther, "", "writes are slow to commit"}},
		{func(l *Leading) { l.Members[1].Full = true }, Problem{ProblemNoSpace, "b", full}},
		{func(l *Leading) {
			l.Members[2].Full = true
			l.Members[1].Full = true
			l.Members[2].Voter = false
		}, Problem{ProblemFewStore, "b", "too few voters store entries, 1 of 2: " + full}},
		{func(l *Leading) { l.Wanted = 5 }, Problem{ProblemFewVoters, "", "too few members vote: 3 of 5"}},
		{func(l *Leading) { l.CrowdedZone = "z" }, Problem{ProblemOneZone, "", `one zone holds a majority of the votes: "z"`}},
	} {
		f := well()
		l := Leading{Now: now, ElectionTimeout: time.Second, ID: "a", Members: f.Members}
		c.change(&l)
		if f.Leader.Problem, _ = l.Report(); f.Leader.Problem != c.want {
			t.Errorf("the leader reports %+v, want %+v", f.Leader.Problem, c.want)
		}
		if c.want.Text == "" {
			continue
		}
		judge := func() []any { v := Judge(f); return []any{v.State, v.Cause, v.Advice, TopicOf(v, f)} }
		want := judge()
		f.Leader.Problem = Problem{c.want.Kind, c.want.Member, "other words"}
		if got := judge(); !reflect.DeepEqual(got, want) {
			t.Errorf("%+v in other words: %v, want %v", c.want, got, want)
		}
	}
}
