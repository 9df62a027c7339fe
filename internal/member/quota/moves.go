package quota

import (
	"slices"

	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// A move may give a key a value of up to movedBytes, and a name that is longer by as much as
// movedKeyBytes.
const movedBytes, movedKeyBytes = 256, 64

// moves reports whether a transaction puts only small keys that replace others. A queue does that
// to work off its backlog, which is what frees the space. A branch may have one put, and must begin
// by deleting a key whose revision is a condition.
func moves(t *kv.Txn) bool {
	if otherwise := (command.Op{Kind: command.Txn, Txn: &kv.Txn{Then: t.Else}}); otherwise.Grows() {
		return false
	}
	freed := ""
	for i := range t.Then {
		switch op := &t.Then[i]; op.Kind {
		case kv.OpDelete:
			exists := func(c kv.Compare) bool {
				return c.Range == op.Range && c.Target == kv.TargetModRevision && c.Is == kv.Equal && c.Number > 0
			}
			if key, single := op.Range.Single(); single && i == 0 && slices.ContainsFunc(t.If, exists) {
				freed = key
			}
		case kv.OpSet:
			key, _ := op.Range.Single()
			if freed == "" || len(key) > len(freed)+movedKeyBytes || len(op.Value) > movedBytes || op.TTL != 0 {
				return false
			}
			freed = ""
		case kv.OpTxn:
			if !moves(op.Txn) {
				return false
			}
		default:
			if opkind.OfStep(op.Kind).Grows {
				return false
			}
		}
	}
	return true
}
