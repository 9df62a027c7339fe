package kv

import "crypto/rand"

// txSteps are the nested transactions that run after a transaction's writes.
type txSteps struct {
	ops  []Op
	size int    // see Txn.Size
	name string // random; set with the first step
}

// AddStep adds a nested transaction, which runs in the commit after the writes of t. Its conditions
// are evaluated only then, so they cause no conflict. The reads of t do not see what it writes.
// It must not put a key that t also puts, or the commit fails. The caller does not learn which
// branch has run. Package queue uses it to put a job into the line of its group.
//
// AddStep calls build once. name is random, and the same for all steps of a Tx. n counts them from 0.
func (t *Tx) AddStep(build func(name string, n int) Txn) error {
	if err := t.checkRange(All()); err != nil {
		return err
	}
	s := &t.steps
	if s.name == "" {
		s.name = rand.Text()[:8]
	}
	step := (&sub{prefix: t.prefix}).txn(build(s.name, len(s.ops)))
	s.ops = append(s.ops, TxnOp(step))
	s.size += 1 + step.Size()
	return t.checkLimits()
}
