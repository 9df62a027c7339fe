package condition

import "slices"

// Vote is a member's part in a comparison.
type Vote struct {
	ID       string
	Nonvoter bool
	Hash     string   // "" if the member could not take part
	Sources  []string // see Condition; nil if unknown
}

// related reports whether one state was copied from the other, or both from the same one.
func (v *Vote) related(o *Vote) bool {
	return slices.Contains(v.Sources, o.ID) || slices.Contains(o.Sources, v.ID) ||
		slices.ContainsFunc(v.Sources, func(id string) bool { return slices.Contains(o.Sources, id) })
}

// independent returns how many states remain if copies count as one with their source.
func independent(votes []Vote) (n int) {
	for left := slices.Clone(votes); len(left) > 0; n++ {
		family := []Vote{left[0]}
		left = left[1:]
		for i := 0; i < len(family); i++ {
			left = slices.DeleteFunc(left, func(v Vote) bool {
				if !v.related(&family[i]) {
					return false
				}
				family = append(family, v)
				return true
			})
		}
	}
	return n
}

func where(votes []Vote, keep func(*Vote) bool) []Vote {
	return slices.DeleteFunc(slices.Clone(votes), func(v Vote) bool { return !keep(&v) })
}

// fewestStates is how many independent states it takes to trust a value.
const fewestStates = 2

// Corroborated reports whether some of the members are not copies of the same state.
func Corroborated(votes []Vote) bool { return independent(votes) >= fewestStates }

func byHash(votes []Vote) map[string][]Vote {
	groups := map[string][]Vote{}
	for _, v := range votes {
		groups[v.Hash] = append(groups[v.Hash], v)
	}
	return groups
}

// weight returns how many independent states the voters in a group have.
func weight(group []Vote) int {
	return independent(where(group, func(v *Vote) bool { return !v.Nonvoter }))
}

// Majority returns the members that agree, if they may overrule all others, or nil. They must have
// at least two independent states, and more than half of those of the voters. A voter that takes no
// part may side with anyone, so it counts against them.
func Majority(votes []Vote) []string {
	groups := byHash(votes)
	total := len(where(groups[""], func(v *Vote) bool { return !v.Nonvoter }))
	delete(groups, "")
	for _, group := range groups {
		total += weight(group)
	}
	for _, group := range groups { // at most one has more than half
		if Corroborated(group) && weight(group) > total/2 {
			var ids []string
			for _, v := range group {
				ids = append(ids, v.ID)
			}
			return ids
		}
	}
	return nil
}
