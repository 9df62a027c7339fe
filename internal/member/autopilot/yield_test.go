package autopilot

import (
	"strings"
	"testing"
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

func TestEnoughVoters(t *testing.T) {
	for want := 2; want <= 9; want++ {
		quorum := func(voters int) int { return voters/2 + 1 }
		if n := EnoughVoters(want); quorum(n) != quorum(want) || quorum(n-1) == quorum(want) {
			t.Errorf("%d voters are enough for %d", n, want)
		}
	}
}
