package autopilot

import "testing"

func TestWeigh(t *testing.T) {
	type situation struct {
		voters             int
		against            []PeerRejection
		works, lost, hasty bool
	}
	trusted, stranger := PeerRejection{By: "trusted", Voter: true, Trusted: true}, PeerRejection{By: "stranger", Voter: true}
	leader, foreignLeader := PeerRejection{By: "leader", Trusted: true, Leads: true}, PeerRejection{By: "foreign leader", Voter: true, Leads: true}
	absent, spare := PeerRejection{By: "absent", Voter: true, Trusted: true, NeverParticipated: true}, PeerRejection{By: "spare"}
	against := func(list ...PeerRejection) []PeerRejection { return list }
	for name, c := range map[string]struct {
		situation
		want rejectionOutcome
		by   string
	}{
		"nobody objects":                           {situation{voters: 3, lost: true}, remainMember, ""},
		"one peer, and a working majority":         {situation{voters: 3, against: against(trusted), works: true}, remainMember, ""},
		"a leader, and a working majority":         {situation{voters: 3, against: against(foreignLeader), works: true, lost: true}, remainMember, ""},
		"one peer of the same history":             {situation{voters: 3, against: against(trusted)}, withholdVote, "trusted"},
		"one peer of another history":              {situation{voters: 3, against: against(stranger), lost: true}, remainMember, ""},
		"two of five of another history":           {situation{voters: 5, against: against(stranger, stranger)}, remainMember, ""},
		"no majority is left":                      {situation{voters: 3, against: against(stranger, trusted)}, leaveCluster, "stranger"},
		"the other of two voters":                  {situation{voters: 2, against: against(stranger)}, leaveCluster, "stranger"},
		"non-voters against the only voter":        {situation{voters: 1, against: against(spare, spare)}, remainMember, ""},
		"a leader that it does not know yet":       {situation{voters: 3, against: against(leader)}, leaveCluster, "leader"},
		"a foreign leader, at a start":             {situation{voters: 3, against: against(foreignLeader)}, remainMember, ""},
		"a foreign leader, and no other":           {situation{voters: 3, against: against(foreignLeader), lost: true}, leaveCluster, "foreign leader"},
		"an absent initial member":                 {situation{voters: 3, against: against(absent), works: true, hasty: true}, stopMistakenCluster, "absent"},
		"an initial member that said it was empty": {situation{voters: 3, against: against(absent)}, remainMember, ""},
	} {
		if got, why := (&RejectionPoll{c.against, c.works}).decide(c.voters, c.lost, c.hasty); got != c.want || why.By != c.by {
			t.Errorf("%s: got %d because of %q, want %d because of %q", name, got, why.By, c.want, c.by)
		}
	}
}
