package membership

import "testing"

func TestRuling(t *testing.T) {
	kin, stranger := testimony{by: "kin", voter: true, kin: true}, testimony{by: "stranger", voter: true}
	leader, foreignLeader := testimony{by: "leader", kin: true, leads: true}, testimony{by: "foreign leader", voter: true, leads: true}
	unheard, spare := testimony{by: "unheard", voter: true, kin: true, unheard: true}, testimony{by: "spare"}
	against := func(list ...testimony) []testimony { return list }
	for name, c := range map[string]struct {
		hearing
		want ruling
		by   string
	}{
		"nobody objects":                     {hearing{voters: 3, adrift: true}, stay, ""},
		"one peer, and a working majority":   {hearing{voters: 3, against: against(kin), works: true}, stay, ""},
		"a leader, and a working majority":   {hearing{voters: 3, against: against(foreignLeader), works: true, adrift: true}, stay, ""},
		"one peer of the same history":       {hearing{voters: 3, against: against(kin)}, abstain, "kin"},
		"one peer of another history":        {hearing{voters: 3, against: against(stranger), adrift: true}, stay, ""},
		"two of five of another history":     {hearing{voters: 5, against: against(stranger, stranger)}, stay, ""},
		"no majority is left":                {hearing{voters: 3, against: against(stranger, kin)}, leave, "stranger"},
		"the other of two voters":            {hearing{voters: 2, against: against(stranger)}, leave, "stranger"},
		"non-voters against the only voter":  {hearing{voters: 1, against: against(spare, spare)}, stay, ""},
		"a leader that it does not know yet": {hearing{voters: 3, against: against(leader)}, leave, "leader"},
		"a foreign leader, at a start":       {hearing{voters: 3, against: against(foreignLeader)}, stay, ""},
		"a foreign leader, and no other":     {hearing{voters: 3, against: against(foreignLeader), adrift: true}, leave, "foreign leader"},
		"an unheard founder":                 {hearing{voters: 3, against: against(unheard), works: true, unsure: true}, yield, "unheard"},
		"a founder that said it was empty":   {hearing{voters: 3, against: against(unheard)}, stay, ""},
	} {
		if got, why := c.rule(); got != c.want || why.by != c.by {
			t.Errorf("%s: got %d because of %q, want %d because of %q", name, got, why.by, c.want, c.by)
		}
	}
}
