package autopilot

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// tableOf reads words such as "a:self,stopping@zone". A member is a fit voter unless it says
// otherwise.
func tableOf(text string) (t Table) {
	for word := range strings.FieldsSeq(text) {
		word, zone, _ := strings.Cut(word, "@")
		word, replaces, _ := strings.Cut(word, ">")
		id, list, _ := strings.Cut(word, ":")
		is := func(trait string) bool { return slices.Contains(strings.Split(list, ","), trait) }
		r := Row{ID: id, Zone: zone, Replaces: replaces, Self: is("self"), Voter: !is("spare") && !is("nonvoter") && !is("joiner"), Spare: is("spare"), ToBeVoter: is("joiner"),
			Healthy: !is("unfit"), Stopping: is("stopping"), Failing: is("failing"), Behind: is("behind"), Gone: is("gone") || is("silent"), Silent: is("silent"),
			Lagging: is("lagging"), DiskFull: is("full"), Unlisted: is("unlisted")}
		if !is("ready") {
			r.Unready = "why"
		}
		t = append(t, r)
	}
	return t
}

func TestNextChange(t *testing.T) {
	promote, demote := func(id string) Change { return Change{Kind: PromoteSpare, ID: id} }, func(id string) Change { return Change{Kind: Demote, ID: id} }
	for text, want := range map[string]Change{
		"a:self b c d:spare,ready":                       {},
		"a:self b c:silent":                              {},
		"a:self b c:silent d:spare e:nonvoter,ready":     {},
		"a:self b c:behind d:spare,ready":                {},
		"a:self b c:gone d:spare,ready":                  {},
		"a:self b c:unlisted d:spare,ready":              {},
		"a:self b c d:nonvoter,silent":                   {},
		"a:self b c d:joiner,ready":                      {Kind: PromoteJoiner, ID: "d"},
		"a:self b d:spare,ready":                         promote("d"),
		"a:self b c:silent d:spare,silent e:spare,ready": promote("e"),
		"a:self b c:gone,unlisted d:spare,ready":         promote("d"),
		"a:self b c:gone,stopping d:spare,ready":         promote("d"),
		"a:self b c:full":                                {},
		"a:self b c:full d:spare,ready":                  promote("d"),
		"a:self b:full c:stopping d":                     demote("b"),
		"a:self b c:lagging d:spare,ready":               promote("d"),
		"a:self,stopping b c d:spare,ready":              promote("d"),
		"a:self b c d:spare,silent":                      {Kind: RemoveSpare, ID: "d"},
		"a:self b:stopping c:silent d e:spare,ready":     demote("c"),
		"a:self b:behind c:stopping d":                   demote("c"),
		"a:self b:lagging c:behind d":                    demote("b"),
		"a:self,stopping b:stopping c d":                 demote("b"),
		"a:self,stopping b:behind c d":                   demote("a"),
		"a b:behind c:self d":                            demote("b"),
		"a b c d:self":                                   demote("c"),
		"a:self b c:silent d:spare>c":                    {DropPlan, "d", "c"},

		"a:self@x b@x c@y d:spare,ready@x e:spare,ready@z":        promote("e"),
		"a:self@x b@x c@y d:spare,ready@y e:spare,ready":          {},
		"a:self@x b:behind@x c@y e:spare,ready@z":                 {},
		"a:self b c@y e:spare,ready@z":                            {},
		"a:self@x b@y c:silent@z d:spare,ready@y e:spare,ready@z": promote("e"),
		"a:self@x b@x c@y d@z":                                    demote("b"),
	} {
		if got := NextChange(tableOf(text), 3); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}

func TestNextChangeWithoutVoters(t *testing.T) {
	for text, want := range map[string]Change{
		"b s:spare,ready":                 {},
		"b:silent n:nonvoter,ready":       {},
		"b:silent s:spare":                {},
		"b:lagging s:spare,ready":         {},
		"n:nonvoter,silent s:spare,ready": {},
		"b:silent s:spare,ready":          {RecordPlan, "s", "b"},
		"b:silent s:spare,ready>b":        {PromoteSpare, "s", "b"},
		"b s:spare,ready>b":               {DropPlan, "s", "b"},
		"b:silent s:spare>b":              {DropPlan, "s", "b"},
		"b:silent s>b":                    {RemoveReplaced, "s", "b"},
		"b s>b":                           {RemoveReplaced, "s", "b"},
		"b:silent s:spare,ready t>b":      {RemoveReplaced, "t", "b"},
	} {
		if got := NextChange(tableOf(text+" a:self"), 0); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}

// TestVotesSpread follows the leader's steps for every way to put six replicas into three zones.
func TestVotesSpread(t *testing.T) {
	for _, want := range []int{3, 5} {
		for choice := range 3 * 3 * 3 * 3 * 3 * 3 {
			var table Table
			for i, n := 0, choice; i < 6; i, n = i+1, n/3 {
				table = append(table, Row{ID: fmt.Sprint(i), Zone: fmt.Sprint(n % 3), Self: i == 0, Voter: i < want, Spare: i >= want, Healthy: true})
			}
			for steps := 0; NextChange(table, want) != (Change{}); steps++ {
				c := NextChange(table, want)
				r := &table[slices.IndexFunc(table, func(r Row) bool { return r.ID == c.ID })]
				if r.Voter, r.Spare = c.Kind == PromoteSpare, c.Kind == Demote; steps > 6 {
					t.Fatalf("the steps do not end: %+v", table)
				}
			}
			if zone := CrowdedZone(table); zone != "" || len(table.voters()) != want {
				t.Fatalf("zone %q is crowded in %+v", zone, table)
			}
		}
	}
}

func TestCrowdedZone(t *testing.T) {
	for text, want := range map[string]string{
		"a@x b@x c@y d:spare@z":      "x",
		"a@x b@x c@y d:spare@y":      "",
		"a@x b@x c@y d:spare,gone@z": "",
		"a@x b@y c@z d:spare@x":      "",
		"a b c d:spare":              "",
		"a@x b:spare@y c:spare@z":    "",
	} {
		if got := CrowdedZone(tableOf(text)); got != want {
			t.Errorf("CrowdedZone(%s) = %q, want %q", text, got, want)
		}
	}
}

func TestHolds(t *testing.T) {
	for text, want := range map[string]string{
		"a b c n:spare,ready":              "",
		"a b c n:spare,ready o:spare,gone": "",
		"a b:gone n":                       "",
		"a b c n:nonvoter":                 "",
		"a b c":                            "does not list",
		"a b c:gone n":                     "being handed over",
		"a b c n:spare":                    "cannot take a vote yet: why",
		"a b n:spare,ready":                "2 of 3",
		"a b c:failing n:spare,ready":      "c does not answer",
		"a b c:full n:spare,ready":         "c has no space",
		"a b:stopping c n:spare,ready":     "b is stopping",
	} {
		if got := WhyNotReady(tableOf(text), 3, "n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestDutyOf(t *testing.T) {
	for text, want := range map[string][2]ShutdownDelay{ // with a disk, and without
		"a b c":                            {},
		"a b c d:spare,stopping":           {},
		"a b c d:spare,unfit e:spare,gone": {},
		"a b c d:nonvoter,ready":           {},
		"a:spare b c d e:spare,ready":      {},
		"a b:stopping c:stopping":          {},
		"a b:stopping c:failing":           {},
		"a b c d:spare":                    {AwaitSpare, AwaitSpare},
		"a b c d":                          {AwaitDemotion, AwaitDemotion},
		"a b:stopping c":                   {NoDelay, KeepQuorum},
		"a b:full c":                       {NoDelay, KeepQuorum},
		"a b:gone c":                       {NoDelay, KeepQuorum},
		"a b:gone c:gone d:spare,unfit":    {NoDelay, KeepQuorum},
	} {
		if got := [2]ShutdownDelay{ShutdownDelayOf(tableOf(text), 3, "a", false), ShutdownDelayOf(tableOf(text), 3, "a", true)}; got != want {
			t.Errorf("%s: got %d, want %d", text, got, want)
		}
	}
}
