package autopilot

import "slices"

// This file spreads the voters over availability zones. A member whose zone is unknown never causes
// a promotion or a demotion.

// othersInZone returns how many other members in t are in the same zone as r.
func (t Table) othersInZone(r Row) int {
	return len(t.filter(func(o Row) bool { return r.Zone != "" && o.Zone == r.Zone && o.ID != r.ID }))
}

// zonePenalty ranks a spare for promotion by the number of voters in its zone. Lower is better. An
// unknown zone ranks after a zone without voters, and before a zone with voters.
func (t Table) zonePenalty(spare Row) int {
	if spare.Zone == "" {
		return 1
	}
	return 2 * t.othersInZone(spare)
}

// zonesImprovedBy reports whether the voters in t would be spread more evenly over the zones if the
// spare replaced one of them.
func (t Table) zonesImprovedBy(spare Row) bool {
	// If a voter is behind, that voter would be demoted whatever its zone, so the promotion might
	// not help.
	steady := !slices.ContainsFunc(t, func(r Row) bool { return r.demotionPriority() != healthyVoter })
	return steady && spare.Zone != "" && slices.ContainsFunc(t, func(r Row) bool { return t.othersInZone(r) > t.othersInZone(spare) })
}

// CrowdedZone returns a zone whose outage would cost the cluster its quorum, although the running
// members are in enough zones to avoid that. It returns "" if there is none.
func CrowdedZone(t Table) string {
	voters := t.voters()
	minority := (len(voters) - 1) / 2
	i := slices.IndexFunc(voters, func(r Row) bool { return r.Zone != "" && voters.othersInZone(r) >= minority })
	if i < 0 {
		return ""
	}
	slots, taken := 0, map[string]int{}
	for _, r := range t {
		if r.Zone != "" && !r.Gone && !r.Stopping && (r.Voter || r.Spare) && taken[r.Zone] < minority {
			taken[r.Zone]++
			slots++
		}
	}
	if slots < len(voters) {
		return ""
	}
	return voters[i].Zone
}
