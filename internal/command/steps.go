package command

import (
	"iter"
	"time"

	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/kv"
)

// Steps returns the steps in all branches of a transaction. A nested transaction comes before its
// own steps.
func Steps(t *kv.Txn) iter.Seq[*kv.Op] {
	return func(yield func(*kv.Op) bool) { walk(t, yield) }
}

func walk(t *kv.Txn, yield func(*kv.Op) bool) bool {
	for _, branch := range [...][]kv.Op{t.Then, t.Else} {
		for i := range branch {
			if op := &branch[i]; !yield(op) || (op.Kind == kv.OpTxn && op.Txn != nil && !walk(op.Txn, yield)) {
				return false
			}
		}
	}
	return true
}

// MaxTTL returns the longest TTL in any branch of t.
func MaxTTL(t *kv.Txn) (ttl time.Duration) {
	for op := range Steps(t) {
		if op.Kind != kv.OpTxn {
			ttl = max(ttl, op.TTL)
		}
	}
	return ttl
}

// Grows reports whether op may make the state grow. Which branch of a transaction runs is not known
// until it is applied.
func (op *Op) Grows() bool {
	if op.Kind == Txn {
		for step := range Steps(op.Txn) {
			if opkind.OfStep(step.Kind).Grows {
				return true
			}
		}
	}
	return opkind.OfCommand(op.Kind).Grows
}
