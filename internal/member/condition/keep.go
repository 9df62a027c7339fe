package condition

// Keeping says what becomes of a state that is replaced.
type Keeping uint8

const (
	Discard           Keeping = iota // it is merely behind, and nothing suggests that it differs from its successor
	KeepUntilCompared                // it stays until a comparison of all voters passes
	KeepForOperator                  // it stays until an operator deletes it
)

// Replaced describes a state that is about to be replaced.
type Replaced struct {
	Grade    Grade
	Disputed bool // members have differed without a majority since all voters were last compared
	Copy     bool // it is an uncompared copy of the state that replaces it
	Others   int  // how many other voters there are
}

// Keeping decides what becomes of the state.
func (r Replaced) Keeping() Keeping {
	switch {
	case r.Grade == Outvoted, r.Disputed && !r.Copy:
		return KeepForOperator
	case r.Grade == Unusable && r.Others < 2 && !r.Copy: // its successor can only be compared with its own source
		return KeepForOperator
	case r.Grade >= Damaged:
		return KeepUntilCompared
	}
	return Discard
}
