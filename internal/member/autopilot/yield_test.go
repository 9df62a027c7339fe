package autopilot

import (
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
)

// rowsOf returns a table for a list such as "a:self,stops b:spare". The members are healthy voters
// unless their words say otherwise.
func rowsOf(text string) (t Table) {
	for entry := range strings.FieldsSeq(text) {
		id, words, _ := strings.Cut(entry, ":")
		is := func(word string) bool { return strings.Contains(words, word) }
		t = append(t, Row{
			ID:         id,
			Self:       is("self"),
			Voter:      !is("spare"),
			Spare:      is("spare"),
			Registered: !is("new"),
			Unproven:   is("unproven"),
			Expected:   is("expected"),
			Healthy:    !is("damaged"),
			Stopping:   is("stops"),
			Behind:     is("behind"),
			Gone:       is("gone"),
		})
	}
	return t
}

func TestNextToYield(t *testing.T) {
	for members, want := range map[string]Change{
		"a:self b:stops c:stops":                 {Kind: Demote, ID: "c"},
		"a:self b:gone c:stops":                  {Kind: Demote, ID: "b"},
		"a:self b:unproven c:stops":              {Kind: Demote, ID: "b"},
		"a:self,stops b:gone c":                  {Kind: Demote, ID: "a"},
		"a:self b:damaged c:stops":               {Kind: Demote, ID: "c"},
		"a:self b:spare,stops c:spare,gone":      {},
		"a:self,stops b:stops c:stops":           {},
		"a:self,stops b:stops c:damaged":         {},
		"a:self,stops b:stops c:behind":          {},
		"a:self,stops b:stops c:spare":           {Kind: PromoteSpare, ID: "c"},
		"a:self,stops b:stops c:spare,new":       {},
		"a:self,stops b:stops c:spare,behind":    {},
		"a:self,stops b:stops c:spare d:damaged": {Kind: PromoteSpare, ID: "c"},
	} {
		if got := NextToYield(rowsOf(members)); got != want {
			t.Errorf("%s: got %+v, want %+v", members, got, want)
		}
	}
}

func TestWhoKeepsTheQuorum(t *testing.T) {
	for members, want := range map[string]ShutdownDelay{
		"a:stops b:self c":                                    NoDelay,
		"a:stops b:self c:unproven":                           KeepQuorum,
		"a:stops b:stops c:gone":                              NoDelay,
		"a:stops b:stops c:gone,expected":                     KeepQuorum,
		"a:stops b:stops c:stops d:spare,gone,expected":       KeepQuorum,
		"a:stops b:self c d:spare,gone,expected e:spare,gone": NoDelay,
	} {
		if got := ShutdownDelayOf(rowsOf(members), 3, "a", true); got != want {
			t.Errorf("%s: %v, want %v", members, got, want)
		}
	}
}

func TestHasFewVoters(t *testing.T) {
	table := func(text string) (m kv.Membership) {
		for _, r := range rowsOf(text) {
			m.Members = append(m.Members, kv.Member{ID: r.ID, Nonvoter: !r.Voter})
		}
		return m
	}
	for _, c := range []struct {
		had           bool
		before, after string
		voters        int
		want          bool
	}{
		{false, "a b", "a b:spare", 3, true},
		{false, "a b c", "a b c:spare", 3, false},
		{false, "a b c", "a b c:spare", 5, true},
		{true, "a b c:spare", "a b c", 5, true}, // a quorum of two is too small
		{true, "a b c d:spare", "a b c d", 5, false},
		{false, "a b", "a b:spare", 1, false},
		{false, "a b", "a", 3, false},       // an operator's removal
		{false, "a", "a b:spare", 3, false}, // a single store grows
		{true, "a b:spare", "a", 3, true},
		{true, "a b:spare", "a b", 3, false},
	} {
		if got := HasFewVoters(c.had, table(c.before), table(c.after), c.voters); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
