package condition

import (
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// votesOf writes each member as its hash, in lower case for a non-voter, or as "-" if it takes no
// part. A quote marks a copy of the first member.
func votesOf(members string) (votes []Vote) {
	for i, m := range strings.Fields(members) {
		v := Vote{ID: string(rune('0' + i)), Nonvoter: m >= "a", Hash: strings.ToUpper(strings.Trim(m, "-'"))}
		if strings.HasSuffix(m, "'") {
			v.Sources = []string{"0"}
		}
		votes = append(votes, v)
	}
	return votes
}

func TestWhatEndsADispute(t *testing.T) {
	for _, c := range []struct {
		found, later string
		trusted      bool // whether those with A outvote the others, or end the dispute if there are none
	}{
		{"A A' B", "A A' A'", false},
		{"A A' B", "A A' A' b", false},
		{"A A' B", "A A' A", true},
		{"A B -", "A B A", true},
		{"A B -", "A", false},
		{"A b", "A A'", false},
		{"A A B - -", "A A B A' A'", true},
		{"A A B B -", "A A A' A' A'", false},
		{"A A B B -", "A A B A' A'", false},
		{"A A B B -", "A A B B A", true},
	} {
		d := Dispute{}.AfterVotes(votesOf(c.found), "")
		if later := votesOf(c.later); (d.Majority(later) != nil) != c.trusted {
			t.Errorf("found with %s, the majority of %s is %v", c.found, c.later, d.Majority(later))
		} else if agreeing := where(later, func(v *Vote) bool { return v.Hash == "A" }); d.YieldsTo(agreeing) != c.trusted || !d.End(Accepted).YieldsTo(agreeing) {
			t.Errorf("found with %s, yields to %s: %v", c.found, c.later, d.YieldsTo(agreeing))
		}
	}
}

// TestLaterNewsWins lists what members may know, in the order in which it can come about.
func TestLaterNewsWins(t *testing.T) {
	first := Dispute{}.AfterVotes(votesOf("A B"), "first")
	wider := first.AfterVotes(votesOf("A A B B"), "again")
	history := []Dispute{{}, first, wider, wider.End(Decided), wider.End(Accepted), wider.End(Accepted).AfterVotes(votesOf("A B"), "second")}
	for i, a := range history {
		for j, b := range history {
			if got, want := a.Merge(b), history[max(i, j)]; got != want || (a == b) != (i == j) {
				t.Errorf("%+v and %+v give %+v, want %+v", a, b, got, want)
			}
		}
		var resp peerpb.CompareResponse
		if (&Condition{Grade: Well, Recorded: a}).Encode(&resp); Decode(&resp).Recorded != a || (resp.GetProblem() != "") != a.IsOpen() {
			t.Errorf("%+v is sent as %v", a, &resp)
		}
	}
	if again := wider.AfterVotes(votesOf("A B"), "again"); again != wider || again.Text != "first" {
		t.Errorf("found again with fewer members, it is %+v", again)
	}
	if none := (Dispute{}).End(Accepted); none != (Dispute{}) {
		t.Errorf("no dispute ends as %+v", none)
	}
}

func TestTrialOf(t *testing.T) {
	member := func(id string, g Grade, sources ...string) Peer {
		return Peer{Member: kv.Member{ID: id}, Condition: Condition{Grade: g, Sources: sources}}
	}
	own := member("new", Well)
	copied := member("new", Well, "source")
	source := member("source", Well)
	other := member("other", Well)
	sibling := member("sibling", Well, "source")
	silent := Peer{Member: kv.Member{ID: "silent"}, Err: errFault}
	for name, c := range map[string]struct {
		members  []Peer
		disputed bool
		want     FirstCheck
	}{
		"it has applied the log":           {[]Peer{own, source, other}, false, FirstCheckDone},
		"it may break a tie":               {[]Peer{own, source, other}, true, FirstCheckDue},
		"a copy":                           {[]Peer{copied, source, other}, false, FirstCheckDue},
		"a voter is down":                  {[]Peer{copied, source, other, silent}, false, FirstCheckDue},
		"the source is gone":               {[]Peer{copied, sibling, other}, false, FirstCheckDue},
		"the other is damaged":             {[]Peer{copied, source, member("other", Damaged)}, false, FirstCheckDue},
		"the other is outvoted":            {[]Peer{copied, source, member("other", Outvoted)}, false, FirstCheckDone},
		"a restored cluster":               {[]Peer{copied, source, sibling}, false, FirstCheckDone},
		"a dispute among copies":           {[]Peer{copied, source, sibling}, true, FirstCheckDone},
		"only copies answer":               {[]Peer{copied, source, sibling, silent}, false, FirstCheckStalled},
		"a copy of a copy, and the source": {[]Peer{member("new", Well, "sibling"), source, sibling}, false, FirstCheckDone},
	} {
		var d Dispute
		if c.disputed {
			d = d.AfterVotes(nil, "")
		}
		if got := FirstCheckOf("new", c.members, d); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
