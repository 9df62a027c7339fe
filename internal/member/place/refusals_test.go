package place

import "testing"

func TestWeigh(t *testing.T) {
	type situation struct {
		voters             int
		against            []Refusal
		works, lost, hasty bool
	}
	trusted, stranger := Refusal{By: "trusted", Voter: true, Trusted: true}, Refusal{By: "stranger", Voter: true}
	leader, foreignLeader := Refusal{By: "leader", Trusted: true, Leads: true}, Refusal{By: "foreign leader", Voter: true, Leads: true}
	absent, spare := Refusal{By: "absent", Voter: true, Trusted: true, Absent: true}, Refusal{By: "spare"}
	against := func(list ...Refusal) []Refusal { return list }
	for name, c := range map[string]struct {
		situation
		want verdict
		by   string
	}{
		"nobody objects":                     {situation{voters: 3, lost: true}, stay, ""},
		"one peer, and a working majority":   {situation{voters: 3, against: against(trusted), works: true}, stay, ""},
		"a leader, and a working majority":   {situation{voters: 3, against: against(foreignLeader), works: true, lost: true}, stay, ""},
		"one peer of the same history":       {situation{voters: 3, against: against(trusted)}, abstain, "trusted"},
		"one peer of another history":        {situation{voters: 3, against: against(stranger), lost: true}, stay, ""},
		"two of five of another history":     {situation{voters: 5, against: against(stranger, stranger)}, stay, ""},
		"no majority is left":                {situation{voters: 3, against: against(stranger, trusted)}, leave, "stranger"},
		"the other of two voters":            {situation{voters: 2, against: against(stranger)}, leave, "stranger"},
		"non-voters against the only voter":  {situation{voters: 1, against: against(spare, spare)}, stay, ""},
		"a leader that it does not know yet": {situation{voters: 3, against: against(leader)}, leave, "leader"},
		"a foreign leader, at a start":       {situation{voters: 3, against: against(foreignLeader)}, stay, ""},
		"a foreign leader, and no other":     {situation{voters: 3, against: against(foreignLeader), lost: true}, leave, "foreign leader"},
		"an absent founder":                  {situation{voters: 3, against: against(absent), works: true, hasty: true}, yield, "absent"},
		"a founder that said it was empty":   {situation{voters: 3, against: against(absent)}, stay, ""},
	} {
		if got, why := (&Inquiry{c.against, c.works}).weigh(c.voters, c.lost, c.hasty); got != c.want || why.By != c.by {
			t.Errorf("%s: got %d because of %q, want %d because of %q", name, got, why.By, c.want, c.by)
		}
	}
}
