package kv

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/replkv/replkv/internal/base/opkind"
)

// MaxTxnDepth limits how deeply transactions can be nested. It is part of the log format.
const MaxTxnDepth = 8

// Validate returns an ErrInvalidArgument with the reason if t is invalid. Its rules are part of the
// log format, because applying a log entry relies on them.
func (t *Txn) Validate() error {
	_, err := t.validate(1)
	return err
}

// ReadOnly reports whether the transaction changes nothing, whichever branch runs.
func (t *Txn) ReadOnly() bool {
	for _, branch := range [][]Op{t.Then, t.Else} {
		for i := range branch {
			op := &branch[i]
			if row := opkind.OfStep(op.Kind); !row.Known() || row.Writes() || op.Kind == OpTxn && (op.Txn == nil || !op.Txn.ReadOnly()) {
				return false
			}
		}
	}
	return true
}

// Size returns the number of comparisons and operations in t, including nested ones.
func (t *Txn) Size() int {
	n := len(t.If)
	for _, branch := range [][]Op{t.Then, t.Else} {
		n += len(branch)
		for i := range branch {
			if branch[i].Txn != nil {
				n += branch[i].Txn.Size()
			}
		}
	}
	return n
}

// touched contains the keys that a transaction or a branch may put or delete.
type touched struct {
	puts    map[string]bool
	deletes []Range
}

func (t *Txn) validate(depth int) (out touched, err error) {
	if depth > MaxTxnDepth {
		return out, fmt.Errorf("%w: transactions must not be nested more than %d levels deep", ErrInvalidArgument, MaxTxnDepth)
	}
	for i := range t.If {
		if err := t.If[i].validate(); err != nil {
			return out, fmt.Errorf("comparison %d: %w", i, err)
		}
	}
	then, err := validateBranch(t.Then, depth)
	if err != nil {
		return out, fmt.Errorf("in Then: %w", err)
	}
	otherwise, err := validateBranch(t.Else, depth)
	if err != nil {
		return out, fmt.Errorf("in Else: %w", err)
	}
	// Only one of the branches will run, but the operations around this transaction must not conflict
	// with either of them.
	maps.Copy(then.puts, otherwise.puts)
	then.deletes = append(then.deletes, otherwise.deletes...)
	return then, nil
}

func (c *Compare) validate() error {
	if err := c.Range.Validate(); err != nil {
		return err
	}
	switch {
	case c.Range == Key(""):
		return errEmptyKey
	case c.Target < TargetVersion || c.Target > TargetUnchanged:
		return fmt.Errorf("%w: unknown target %d", ErrInvalidArgument, c.Target)
	case c.Is < Equal || c.Is > Greater:
		return fmt.Errorf("%w: unknown relation %d", ErrInvalidArgument, c.Is)
	case c.Target == TargetUnchanged && (c.Is != Equal || c.Number < 1):
		return fmt.Errorf("%w: TargetUnchanged requires Equal and a positive revision; the revision is %d", ErrInvalidArgument, c.Number)
	case c.Number < 0:
		return fmt.Errorf("%w: the comparison value %d is negative", ErrInvalidArgument, c.Number)
	}
	return nil
}

// validateBranch checks the operations in a branch. No operation may put a key that another one
// puts or deletes, whichever branches the nested transactions take.
func validateBranch(ops []Op, depth int) (touched, error) {
	out := touched{puts: map[string]bool{}}
	// A nested transaction may put a key in one branch and delete it in the other. For each key that a
	// nested transaction may put, mayDelete contains the ranges that the same transaction may delete.
	mayDelete := map[string]*cover{}
	for i := range ops {
		op := &ops[i]
		if err := op.validate(); err != nil {
			return out, fmt.Errorf("operation %d: %w", i, err)
		}
		var inner touched
		switch row := opkind.OfStep(op.Kind); {
		case row.Puts != opkind.Nothing:
			inner.puts = map[string]bool{op.Range.from: true}
		case row.Deletes:
			inner.deletes = []Range{op.Range}
		case op.Kind == OpTxn:
			var err error
			if inner, err = op.Txn.validate(depth + 1); err != nil {
				return out, fmt.Errorf("operation %d: %w", i, err)
			}
		}
		own := newCover(inner.deletes)
		for k := range inner.puts {
			if out.puts[k] {
				return out, fmt.Errorf("%w: the transaction puts key %q more than once", ErrInvalidArgument, k)
			}
			out.puts[k] = true
			if len(inner.deletes) > 0 {
				mayDelete[k] = own
			}
		}
		out.deletes = append(out.deletes, inner.deletes...)
	}
	if len(out.deletes) == 0 {
		return out, nil
	}
	all := newCover(out.deletes)
	for _, k := range slices.Sorted(maps.Keys(out.puts)) { // sorted, so that the error is deterministic
		if all.count(k) > mayDelete[k].count(k) {
			return out, fmt.Errorf("%w: the transaction both puts and deletes key %q", ErrInvalidArgument, k)
		}
	}
	return out, nil
}

// cover counts how many of a set of ranges contain a key.
type cover struct{ from, to []string } // sorted

func newCover(ranges []Range) *cover {
	c := &cover{}
	for _, r := range ranges {
		c.from = append(c.from, r.from)
		if !r.open {
			c.to = append(c.to, r.to)
		}
	}
	slices.Sort(c.from)
	slices.Sort(c.to)
	return c
}

func (c *cover) count(key string) int {
	if c == nil {
		return 0
	}
	upTo := func(bounds []string) int {
		n, _ := slices.BinarySearch(bounds, key+"\x00")
		return n
	}
	return upTo(c.from) - upTo(c.to)
}

func (op *Op) validate() error {
	if op.Kind == OpTxn {
		if op.Txn == nil {
			return fmt.Errorf("%w: a nested transaction is missing", ErrInvalidArgument)
		}
		return nil
	}
	row := opkind.OfStep(op.Kind)
	if !row.Known() {
		return fmt.Errorf("%w: unknown operation %d", ErrInvalidArgument, op.Kind)
	}
	if err := op.Range.Validate(); err != nil {
		return err
	}
	switch {
	case op.Range == Key(""):
		return errEmptyKey
	case row.Puts != opkind.Nothing && op.Range != Key(op.Range.from):
		return fmt.Errorf("%w: cannot put %v, because it is not a single key", ErrInvalidArgument, op.Range)
	case op.Limit < 0 || op.Limit > math.MaxInt32:
		return fmt.Errorf("%w: limit %d is negative or too large", ErrInvalidArgument, op.Limit)
	}
	return validateAttach(op.Lease, op.TTL)
}
