// Package capability names the methods that one package looks for in a value from another. Each
// implementation asserts its interface, so that renaming the method fails to compile. Type
// parameters stand for the types of packages that import this one.
package capability

import (
	"context"
	"time"
)

// Package kv looks for these in a kv.Snapshot. Package verbs describes them.
type (
	EndExplainer                 interface{ ExplainEnd(error) error }
	HolderLender[KV, Holder any] interface {
		LendHolder(kind string, ttl time.Duration, create func(KV) (Holder, func(), error)) (Holder, error)
	}
	SetupAdder[Compare, Op any] interface{ AddSetup(Compare, Op) }
	StoreMatcher[KV any]        interface{ Serves(KV) (yes, known bool) }
)

// A file system may have these.
type (
	DefaultFS            interface{ StandsForDefault() }
	MemoryFS             interface{ WritesToMemory() }
	LimitedFS[Limit any] interface{ Limits(dir string) []Limit } // beyond what GetDiskUsage reports
)

// TurnForwarder is the part of a transport that waits for a turn in another member's line. Package
// verbs describes the lines.
type TurnForwarder[Request any] interface {
	ForwardTurn(ctx context.Context, id, addr string, req Request) (revision int64, err error)
}

// Stoppable is a store that closes a channel when it has stopped.
type Stoppable interface{ Done() <-chan struct{} }
