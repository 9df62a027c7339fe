package condition

// Keeping says what becomes of a state that is replaced.
type Keeping uint8

const (
	Discard           Keeping = iota // it is merely behind, and nothing suggests that it differs from its successor
	KeepUntilCompared                // it stays until a comparison of all voters passes
	KeepForOperator                  // it stays until an operator deletes it
)

// Keep decides about a state that is about to be replaced. disputed is true if members have differed without a majority
// since all voters were last compared. copied is true if the state is an uncompared copy of the one that replaces it.
func Keep(g Grade, disputed, copied bool) Keeping {
	switch {
	case g == Outvoted, disputed && !copied:
		return KeepForOperator
	case g >= Damaged:
		return KeepUntilCompared
	}
	return Discard
}
