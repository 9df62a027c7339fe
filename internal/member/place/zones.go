package place

import "slices"

// This file spreads the votes over zones. A member whose zone is unknown never makes a vote move.

// crowd returns how many other rows of t are in the zone of r.
func (t Table) crowd(r Row) int {
	return len(t.only(func(o Row) bool { return r.Zone != "" && o.Zone == r.Zone && o.ID != r.ID }))
}

// rivals is like crowd, but ranks an unknown zone after a known one that has no voter.
func (t Table) rivals(spare Row) int {
	if spare.Zone == "" {
		return 1
	}
	return 2 * t.crowd(spare)
}

// spreadsBy reports whether these voters would be spread better if the spare took the vote of one of them.
func (t Table) spreadsBy(spare Row) bool {
	// A voter that is behind would be demoted first, whatever its zone.
	steady := !slices.ContainsFunc(t, func(r Row) bool { return r.reasonToGo() != noReason })
	return steady && spare.Zone != "" && slices.ContainsFunc(t, func(r Row) bool { return t.crowd(r) > t.crowd(spare) })
}

// CrowdedZone returns a zone that holds a majority of the voters, although the running members are in enough zones to
// avoid that. It returns "" if there is none.
func CrowdedZone(t Table) string {
	voters := t.voters()
	minority := (len(voters) - 1) / 2
	i := slices.IndexFunc(voters, func(r Row) bool { return r.Zone != "" && voters.crowd(r) >= minority })
	if i < 0 {
		return ""
	}
	room, taken := 0, map[string]int{}
	for _, r := range t {
		if r.Zone != "" && !r.Gone && !r.Stopping && (r.Voter || r.Spare) && taken[r.Zone] < minority {
			taken[r.Zone]++
			room++
		}
	}
	if room < len(voters) {
		return ""
	}
	return voters[i].Zone
}
