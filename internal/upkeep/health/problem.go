package health

import (
	"fmt"
	"strings"
)

// Problem is the worst problem that a leader tells its followers. It is zero if there is none.
type Problem struct {
	Kind   ProblemKind
	Member string // for ProblemNoSpace and ProblemFewStore: one that refuses entries
	Text   string
}

// ProblemKind is what a follower's verdict and advice depend on. It treats a kind that it does not
// know as ProblemOther.
type ProblemKind uint32

// These numbers are part of the protocol between members.
const (
	ProblemOther      ProblemKind = 1
	ProblemNoSpace    ProblemKind = 2 // a member refuses entries, because it waits for a repair and its disk is full
	ProblemFewStore   ProblemKind = 3 // the cluster cannot commit without such members
	ProblemFewVoters  ProblemKind = 4 // the cluster has fewer voters than it wants
	ProblemOneZone    ProblemKind = 5 // it would not survive the loss of a zone, although it could
	ProblemLateExpiry ProblemKind = 6 // leases wait too long for their deletion
	ProblemNoMajority ProblemKind = 7 // the leader serves no calls, because voters have yielded their votes, or because of Archive.Refusal
	ProblemUnheard    ProblemKind = 8 // a voter has not answered the new leader yet
)

// The command and the status page look for storesNothing in a verdict; see AboutSpace.
const storesNothing = " stores no entries, because it waits for a repair and its disk is full"

func otherProblem(format string, args ...any) Problem {
	return Problem{Kind: ProblemOther, Text: fmt.Sprintf(format, args...)}
}

func (p Problem) aboutSpace() bool { return p.Kind == ProblemNoSpace || p.Kind == ProblemFewStore }

// AboutSpace reports whether the reason of a verdict, as the command and the page get it, names a
// member that refuses entries.
func AboutSpace(reason string) bool { return strings.Contains(reason, storesNothing) }
