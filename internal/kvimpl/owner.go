package kvimpl

import (
	"time"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/kv"
)

// owned is a snapshot that knows its store. It has the optional methods that kv/optional.go lists.
type owned struct {
	kv.Snapshot
	owner   kv.KV
	reruns  reruns
	setup   *kv.Txn  // nil in a View
	holders *holders // nil in a View
}

var _ interface {
	AddSetup(kv.Compare, kv.Op)
	ExplainEnd(error) error
	LendHolder(string, time.Duration, func(kv.KV) (kv.Item, func(), error)) (kv.Item, error)
	Serves(kv.KV) (yes, known bool)
} = owned{}

// AddSetup names two steps of a Tx that package kv has added, and needs only once. If the store
// refuses the Tx as too large, Update commits these steps alone, and runs its function again. If
// the store denies permission, Update tries the Tx without op.
func (o owned) AddSetup(c kv.Compare, op kv.Op) {
	o.setup.If = append(o.setup.If, c)
	o.setup.Then = append(o.setup.Then, op)
}

// ExplainEnd is for the reads and writes of a Tx whose context is done.
func (o owned) ExplainEnd(err error) error { return o.reruns.explain(err) }

// Serves is described at kv.Snapshot. A client does not know its cluster, so it is taken to have
// the right one.
func (o owned) Serves(s kv.KV) (yes, known bool) {
	if s == o.owner {
		return true, s != nil
	}
	own, _ := hint.ClusterOf(o.owner)
	other, known := hint.ClusterOf(s)
	return own == other || own == [16]byte{} || other == [16]byte{}, known
}
