// Package vacancy decides which voter campaigns at once when the leader's process has ended. It does no I/O.
// docs/internals/cluster.md describes the mechanism.
package vacancy

import "cmp"

// Will says whether a member would campaign. The numbers are part of the protocol between members.
type Will uint32

const (
	Unknown   Will = iota // its release does not say
	Leads                 // it is the leader
	Declines              // it may not vote or lead, or is stopping
	Reluctant             // it avoids leading
	Willing
)

// Report is what a member says about itself and its leader.
type Report struct {
	ID   string
	Term uint64
	Will Will
	// Gone is true if it has found that the leader of Term is gone, and may vote for the member that asks.
	Gone bool
	// LogTerm and LogIndex describe the end of its log.
	LogTerm, LogIndex uint64
}

// Resigned reports whether r, from the leader of term, shows that it no longer leads, and knows no later election.
// That is the answer of a process that has started again.
func (r Report) Resigned(term uint64) bool { return r.Term == term && r.Will > Leads }

func compareLogs(a, b Report) int {
	return cmp.Or(cmp.Compare(a.LogTerm, b.LogTerm), cmp.Compare(a.LogIndex, b.LogIndex))
}

// Rank returns how many of the other followers campaign before own. ok is false if own must not campaign on these
// reports: it needs a majority of the voters that find the leader gone, and whose logs allow them to vote for it.
func Rank(own Report, others []Report, voters int) (rank int, ok bool) {
	votes := 1
	for _, r := range others {
		switch {
		case r.Term > own.Term:
			return 0, false
		case r.Term < own.Term:
			continue
		case r.Gone && compareLogs(r, own) <= 0:
			votes++
		}
		// One that has not found the leader gone may be about to.
		if r.Will >= Reluctant && cmp.Or(compareLogs(r, own), cmp.Compare(r.Will, own.Will), cmp.Compare(own.ID, r.ID)) > 0 {
			rank++
		}
	}
	return rank, own.Gone && own.Will >= Reluctant && votes > voters/2
}
