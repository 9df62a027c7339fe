package transport

import "context"

// Appends is a further part of the transport's Peers. It lets a member that gives up its place
// follow the leader while its server refuses new calls.
type Appends interface {
	// RenewAppends ends the stream on which the leader sends entries, so that it opens a new one.
	// A leader uses each stream for at least 6 s.
	RenewAppends()
	// AwaitAppends waits for an open stream that RenewAppends has not ended, and returns the
	// context of its call. It returns nil if ctx is done first.
	AwaitAppends(ctx context.Context) context.Context
}

// AppendsOf returns that part of p.
func AppendsOf(p Failover) Appends { return p.(Appends) }
