package transport

import (
	"context"
	"time"
)

// Failover is what the transport does for a member that fills a vacancy. It is not part of that
// package's API.
type Failover interface {
	// Lost receives a value when a peer has ended or refused a connection.
	Lost() <-chan struct{}
	// LostSince reports whether this peer has done so after a time.
	LostSince(id string, t time.Time) bool
	// RefusedSince reports whether the latest attempt to connect to a peer was refused, and began
	// after a time.
	RefusedSince(id string, t time.Time) bool
	// Ask probes a member for its report.
	Ask(ctx context.Context, id, addr string) (FailoverReport, error)
	// Answer sets who answers the other members. It must be called before requests arrive.
	Answer(FailoverVoter)
	// Prepare begins to open the connection that carries entries and writes to a peer.
	Prepare(id string)
	// Campaign makes raft campaign without a pre-vote, unless may returns false. raft handles no
	// request between the two.
	Campaign(ctx context.Context, may func() bool) bool
}

// FailoverVoter is the member behind a transport. Its methods must not block.
type FailoverVoter interface {
	// Report answers Ask.
	Report(asker string) FailoverReport
	// Supports is called when raft has granted a pre-vote, and reports whether the candidate may be
	// told so.
	Supports(candidate FailoverReport) bool
	// Refused is called when the candidate of a term has not got this member's vote.
	Refused(term uint64)
}
