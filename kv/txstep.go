package kv

import (
	"crypto/rand"

	"github.com/replkv/replkv/internal/base/hidden"
)

// This file lets package queue add nested transactions to the commit of an Update. They decide at
// the commit, so the Update need not read, and does not conflict with others.

// stepAdder holds addStep, which is not API because a transaction's reads do not see its steps.
type stepAdder = hidden.Field[func(*Tx, func(name string, n int) Txn) error]

// txSteps are the nested transactions that run after a transaction's writes.
type txSteps struct {
	ops  []Op
	size int    // see Txn.Size
	name string // random; set with the first step
}

// addStep adds the transaction that build returns. name is the same for all steps of a Tx, and n
// counts them.
func addStep(t *Tx, build func(name string, n int) Txn) error {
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
	return t.room()
}
