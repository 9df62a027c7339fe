// Package condition decides what a member may do, and what it does next about damage.
//
// Each member has one Condition, and the members exchange them. This file says what each one
// permits, next.go chooses the next step from those of all members, and votes.go decides which
// members are right if they differ. dispute.go says how long they remember that they could not
// decide, and firstcheck.go what a new replica must compare. Everything here is a pure function.
//
// Invariant: no condition keeps a member from voting, because an unfit member may have the only
// complete log. None keeps it from appending either, as long as its disk has space.
package condition

import "fmt"

// Grade says how fit a member is. Lower is fitter.
type Grade uint8

// These numbers are part of the protocol between members.
const (
	Well Grade = iota + 1
	// Flawed means damage that does not affect the state: in log entries that it contains already,
	// or damage from before this start that no scrub has confirmed yet.
	Flawed
	// DiskFull means that the disk has too little space for the state to grow.
	DiskFull
	// Damaged means that a file of the state is damaged. Reads that need it fail, and all others
	// are right.
	Damaged
	// ReadOnly means that the state is too damaged to apply entries, in a store without peers.
	// Nothing can be written, so what can be read is up to date.
	ReadOnly
	// Unusable means that the state is too damaged to apply entries, or to be opened.
	Unusable
	// Outvoted means that the state differs from that of the majority.
	Outvoted
)

// MayRead reports whether the member serves reads.
func (g Grade) MayRead() bool { return g <= ReadOnly }

// MayApply reports whether the member applies entries. If not, they wait in its log.
func (g Grade) MayApply() bool { return g <= Damaged }

// MayWrite reports whether the member accepts writes. They wait while it is being repaired.
func (g Grade) MayWrite() bool { return g != ReadOnly }

// MayCompare reports whether the member's data counts in a comparison, as far as it can be read.
func (g Grade) MayCompare() bool { return g <= Damaged }

// MaySend reports whether the member sends its state: as a snapshot, for a repair, or as a backup.
func (g Grade) MaySend() bool { return g <= DiskFull }

// NeedsRepair reports whether the member's state must be replaced.
func (g Grade) NeedsRepair() bool { return g >= Damaged }

// MayLead reports whether the member keeps the leadership. If not, it hands over to a voter with a
// lower grade. It leads until there is one.
func (g Grade) MayLead() bool { return g <= Flawed }

// MayBePromoted reports whether a non-voter or a spare may become a voter.
func (g Grade) MayBePromoted() bool { return g <= Flawed }

func (g Grade) String() string {
	if names := [...]string{"unknown", "well", "flawed", "short of disk space", "damaged", "read-only", "unusable", "outvoted"}; int(g) < len(names) {
		return names[g]
	}
	return "unfit"
}

// Condition is what a member reports about itself.
type Condition struct {
	Grade Grade
	Why   error // the cause of the grade; nil if it is Well
	// Sources are the members whose state this one's was copied from, directly or not. A comparison
	// of all voters empties the list, unless a dispute is open.
	Sources []string
	// Dispute is a difference without a majority that the member has found, or nil.
	Dispute error
	// Recorded is the latest dispute that it has found or heard of. It stays open when the members
	// that differ are gone.
	Recorded Dispute
	// Fetching is true while the member fetches a state, or asks whether another one does.
	Fetching bool
	// Comparing is true while the member compares the data of all members, or asks whether another
	// one does.
	Comparing bool
	// Stopping is true once the member has begun to shut down. AvoidsLeading is its setting of that
	// name.
	Stopping, AvoidsLeading bool
	Zone                    string // its setting of that name
}

// Facts are what a member knows about its own directory. Each error is nil unless it applies.
type Facts struct {
	HasPeers bool
	// Refusal is why the store applies no entries. Halted is true if it can still be read, and
	// Outvoted if it is refused because of a comparison.
	Refusal          error
	Halted, Outvoted bool
	StateDamage      error
	DiskFull         error
	LogDamage        error
	EarlierDamage    error // found before this start, and no scrub has finished since
}

// Grade returns the highest grade that applies, and its cause.
func (f *Facts) Grade() (Grade, error) {
	switch {
	case f.Refusal != nil && f.Outvoted:
		return Outvoted, f.Refusal
	case f.Refusal != nil && f.Halted && !f.HasPeers:
		return ReadOnly, f.Refusal
	case f.Refusal != nil:
		return Unusable, f.Refusal
	case f.StateDamage != nil:
		return Damaged, f.StateDamage
	case f.DiskFull != nil:
		return DiskFull, f.DiskFull
	case f.LogDamage != nil:
		return Flawed, f.LogDamage
	case f.EarlierDamage != nil:
		return Flawed, f.EarlierDamage
	}
	return Well, nil
}

// Require returns an error if may does not accept the grade.
func (c Condition) Require(may func(Grade) bool) error {
	if may(c.Grade) {
		return nil
	}
	return fmt.Errorf("it is %v: %v", c.Grade, c.Why)
}
