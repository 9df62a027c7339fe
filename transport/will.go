package transport

// This file has what members tell each other when they replace a leader, beyond raft's own
// requests. Package election decides with it, and docs/internals/cluster.md describes the
// mechanism.

// Will says whether a member would campaign. The numbers are part of the protocol between members.
type Will uint32

const (
	WillUnknown Will = iota // no member sends it
	Leads                   // it is the leader
	Declines                // it may not vote or lead, or is stopping
	Reluctant               // it avoids leading
	Willing
)

// FailoverReport is what a member says about itself and its leader.
type FailoverReport struct {
	ID   string
	Term uint64
	Will Will
	// Gone is true if it has found that the leader of Term is gone, and may vote for the member
	// that asks.
	Gone bool
	// LogTerm and LogIndex describe the end of its log.
	LogTerm, LogIndex uint64
}

// Resigned reports whether r, from the leader of term, shows that it no longer leads, and knows no
// later election. That is the answer of a process that has started again.
func (r FailoverReport) Resigned(term uint64) bool { return r.Term == term && r.Will > Leads }
