package kv

import "time"

// A Tx looks for these methods in its Snapshot. Package kvimpl implements and describes them.
type (
	endExplainer interface{ ExplainEnd(error) error }
	holderLender interface {
		LendHolder(kind string, ttl time.Duration, create func(KV) (Item, func(), error)) (Item, error)
	}
	setupAdder   interface{ AddSetup(Compare, Op) }
	storeMatcher interface{ Serves(KV) (yes, known bool) }
)
