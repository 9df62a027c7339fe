package autopilot

import "testing"

func TestFollowerHolds(t *testing.T) {
	judged := LeaderReadinessReply{Answered: true, HasResult: true}
	oneGone := Table{{ID: "b", Voter: true, Gone: true}}
	for _, c := range []struct {
		word  LeaderReadinessReply
		asked Table
		votes bool
		want  string
	}{
		{word: judged},
		{word: LeaderReadinessReply{Answered: true, HasResult: true, WhyNotReady: "why"}, asked: oneGone, want: "why"},
		{word: LeaderReadinessReply{}, votes: true, want: "the leader does not answer"},
		{word: judged, asked: oneGone, want: "the voter b does not answer"},
		{word: judged, asked: oneGone, votes: true},
		{word: LeaderReadinessReply{Answered: true}, votes: true, want: "the leader is changing"},
	} {
		if got := WhyFollowerNotReady(c.word, c.asked, c.votes); got != c.want {
			t.Errorf("WhyFollowerNotReady(%+v, %+v, %v) = %q, want %q",
				c.word, c.asked, c.votes, got, c.want)
		}
	}
}

func TestLeaveAttempts(t *testing.T) {
	var f LeaveAttempts
	for _, toldToWait := range []bool{true, false} { // each sign of a leader begins the count anew
		if !f.ShouldRetry(toldToWait, !toldToWait, false) || !f.ToldToWait {
			t.Fatalf("with a leader: %+v", f)
		}
		for range maxLeaderlessAttempts {
			if !f.ShouldRetry(false, false, true) {
				t.Fatalf("it gives up during an election: %+v", f)
			}
		}
	}
	if f.ShouldRetry(false, false, true) {
		t.Error("it waits for a leader without end")
	}
	if f = (LeaveAttempts{}); f.ShouldRetry(false, false, false) || f.ToldToWait {
		t.Errorf("it waits although no leader can be elected: %+v", f)
	}
}
