package place

import "testing"

func TestFollowerHolds(t *testing.T) {
	judged, old := LeaderWord{Answered: true, Judged: true, Judges: true}, LeaderWord{Answered: true}
	oneGone := Table{{ID: "b", Voter: true, Gone: true}}
	for _, c := range []struct {
		word         LeaderWord
		asked        Table
		votes, fresh bool
		want         string
	}{
		{word: judged, fresh: true},
		{word: LeaderWord{Answered: true, Judged: true, Holds: "why"}, asked: oneGone, want: "why"},
		{word: LeaderWord{Judges: true}, votes: true, want: "the leader does not answer"},
		{word: judged, asked: oneGone, want: "the voter b does not answer"},
		{word: judged, asked: oneGone, votes: true},
		{word: LeaderWord{Answered: true, Judges: true}, votes: true, want: "the leader is changing"},
		{word: old, fresh: true, want: "it has only just caught up"},
		{word: old, fresh: true, votes: true},
		{word: old},
	} {
		if got := FollowerHolds(c.word, c.asked, c.votes, c.fresh); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestFarewell(t *testing.T) {
	var f Farewell
	for _, told := range []bool{true, false} { // each sign of a leader begins the count anew
		if !f.Retries(told, !told, false) || !f.Held {
			t.Fatalf("with a leader: %+v", f)
		}
		for range awaitElections {
			if !f.Retries(false, false, true) {
				t.Fatalf("it gives up during an election: %+v", f)
			}
		}
	}
	if f.Retries(false, false, true) {
		t.Error("it waits for a leader without end")
	}
	if f = (Farewell{}); f.Retries(false, false, false) || f.Held {
		t.Errorf("it waits although no leader can be elected: %+v", f)
	}
}
