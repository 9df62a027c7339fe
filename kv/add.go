package kv

import (
	"context"
	"fmt"
)

// Adder adds to counters. *replkv.DB, *client.Client and the result of Sub implement it. For any
// other KV, use the function Add.
type Adder interface {
	// Add adds delta, which may be negative, to the number stored under key, and returns the sum.
	// The cluster calculates the sum, so concurrent calls never conflict. Watchers see an ordinary
	// put.
	//
	// The value is an int64 in decimal, as strconv.FormatInt writes it: without spaces, a plus sign
	// or leading zeros. A key that does not exist counts as 0. Add changes nothing and returns
	// ErrNotInteger if the key has any other value, and ErrOverflow if the sum is not an int64.
	//
	// An existing key keeps its lease and its remaining time. The options TTL and WithLease apply
	// only if Add creates the key. Conditions and ReturnPrevTo are refused with ErrInvalidArgument:
	// use AddOp in a Txn for these, and to learn the revision.
	//
	// A remote client must be allowed both to read and to write the key.
	Add(ctx context.Context, key string, delta int64, opts ...SetOption) (int64, error)
}

// Add adds delta to the number stored under key in s, and returns the sum. See Adder. If s is not
// an Adder, Add runs a Txn with an AddOp.
func Add(ctx context.Context, s KV, key string, delta int64, opts ...SetOption) (int64, error) {
	if a, ok := s.(Adder); ok {
		return a.Add(ctx, key, delta, opts...)
	}
	o := setOptions(opts)
	if err := o.ValidateAdd(); err != nil {
		return 0, notDone("Add", err)
	}
	op := AddOp(key, delta)
	op.Lease, op.TTL = o.Lease, o.TTL
	res, err := s.Txn(ctx, Txn{Then: []Op{op}})
	if err != nil {
		return 0, err
	}
	if len(res.Results) != 1 {
		return 0, &Error{Op: "Add", Outcome: OutcomeDone, Err: fmt.Errorf("%w: the response has %d results for one operation", ErrCorrupt, len(res.Results))}
	}
	return res.Results[0].Sum, nil
}

// AddOp returns a step that adds delta to the number stored under key, like Adder.Add. OpResult.Sum
// is the new number. The step counts as a put of the key. If it fails with ErrNotInteger or
// ErrOverflow, the whole transaction has no effect.
func AddOp(key string, delta int64) Op { return Op{Kind: OpAdd, Range: Key(key), Delta: delta} }

// ValidateAdd returns an ErrInvalidArgument if the options are invalid for an Add. It is exported
// for implementations of Adder.
func (o *SetOptions) ValidateAdd() error {
	if o.Conditional || o.Prev != nil {
		return fmt.Errorf("%w: Add supports neither conditions nor ReturnPrevTo; use AddOp in a Txn", ErrInvalidArgument)
	}
	return o.Validate()
}
