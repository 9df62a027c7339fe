package autopilot

import (
	"slices"

	"github.com/replkv/replkv/kv"
)

// This file decides what happens if all voters stop without disks, and too few successors have come.
// Those successors would have no quorum, and their data would keep further replicas from restoring
// the archive. So the old voters yield their votes: the leader demotes them while it still has a
// quorum, and further replicas later join the members that are left.
//
// Those members could instead delete their data, and let the next replicas restore. But that needs
// a complete archive and a restart, and a demotion needs neither. It is an ordinary change of
// raft's configuration, so a voter that returns cannot take part in a second quorum.

// stays reports whether the member can be relied on once the stopping members are gone.
func (r Row) stays() bool {
	return !r.Stopping && !r.Gone && !r.Failing && !r.Unproven && !r.DiskFull
}

// AllStop reports whether each of these voters is stopping or down. Otherwise none yields its vote:
// voters that stop one by one may have disks, and any majority of them must be able to start again.
func (t Table) AllStop(voters []kv.Member) bool {
	return !slices.ContainsFunc(voters, func(m kv.Member) bool {
		r, listed := t.find(m.ID)
		return listed && !r.Stopping && !r.Gone
	})
}

// LosesQuorum reports whether the voters that stay are no majority.
func (t Table) LosesQuorum() bool {
	voters := t.voters()
	return len(voters.filter(Row.stays)) <= len(voters)/2
}

// NextToYield returns the next change that makes the members that stay the only voters, or zero if
// there is none. As in NextChange, a leader that is to be demoted first transfers its leadership,
// so only a leader that stays ever reduces the number of voters.
func NextToYield(t Table) Change {
	heirs := t.filter(func(r Row) bool { return r.stays() && r.Healthy && (r.Self || !r.Behind) })
	leaving := t.voters().filter(func(r Row) bool { return !r.stays() })
	if len(heirs.voters()) == 0 {
		// A spare need not have kept up for a while, because there will be no later chance.
		if i := slices.IndexFunc(heirs, func(r Row) bool { return r.Spare && r.Registered }); i >= 0 {
			return Change{Kind: PromoteSpare, ID: heirs[i].ID}
		}
		return Change{}
	}
	if self := leaving.filter(func(r Row) bool { return r.Self }); len(self) > 0 {
		return Change{Kind: Demote, ID: self[0].ID}
	}
	if gone := leaving.filter(func(r Row) bool { return r.Gone }); len(gone) > 0 {
		leaving = gone
	} else if silent := leaving.filter(func(r Row) bool { return r.Failing || r.Unproven || r.DiskFull }); len(silent) > 0 {
		leaving = silent // the others are needed to commit these demotions
	}
	if len(leaving) == 0 {
		return Change{}
	}
	return Change{Kind: Demote, ID: leaving.voterToDemote().ID}
}

// EnoughVoters returns the fewest voters whose quorum is as large as that of want voters.
func EnoughVoters(want int) int { return want - want%2 }
