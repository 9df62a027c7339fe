package command

import (
	"fmt"
	"strings"

	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/kv"
)

// This file describes the limits that apply puts on a transaction. They are part of the
// format.
//
// The result of an entry says only that a transaction was too large. So a member knows which limit
// that was only if it has run the transaction outside of the log, as it does if the transaction
// only reads.

// These are the sizes of the limits.
const (
	LimitResponseBytes = 1 << 20
	LimitRangeKeys     = 100_000
	LimitRangeBytes    = 16 << 20
	// LimitReadBytes leaves space for the largest ranges and response, so that only comparisons of
	// values, or many passes over deleted keys, reach it.
	LimitReadBytes = 32 << 20
	LimitDeadKeys  = 1_000_000 // up to format 1
)

// TxnLimits is a set of limits.
type TxnLimits uint8

// Each of these is one limit.
const (
	Response TxnLimits = 1 << iota
	Range
	Read
	Dead
	Lease
)

// limitTexts is in the order of the constants.
var limitTexts = [...]string{
	fmt.Sprintf("returns more than %d MiB of keys and values (read them with View or Scan)", LimitResponseBytes>>20),
	fmt.Sprintf("finds more than %d keys or %d MiB of keys in its ranges (read them with View or Scan, and delete them with ClearRange)", LimitRangeKeys, LimitRangeBytes>>20),
	fmt.Sprintf("reads more than %d MiB, including the values that it compares and the deleted keys in its ranges (compare revisions, as Update does)", LimitReadBytes>>20),
	fmt.Sprintf("passes more than %d deleted keys", LimitDeadKeys),
	fmt.Sprintf("gives a lease more than %d keys or %d MiB of keys (use several leases, or a TTL for each key)", MaxLeaseKeys2, MaxLeaseKeyBytes2>>20),
}

// ReachableLimits returns the limits that the steps of a transaction can reach.
func ReachableLimits(txn *kv.Txn) (s TxnLimits) {
	ranges := func(r kv.Range) {
		if _, single := r.Single(); !single {
			s |= Range | Read
		}
	}
	for i := range txn.If {
		if c := &txn.If[i]; c.Target != kv.TargetUnchanged {
			ranges(c.Range)
			if c.Target == kv.TargetValue {
				s |= Read
			}
		}
	}
	for _, branch := range [][]kv.Op{txn.Then, txn.Else} {
		for i := range branch {
			op := &branch[i]
			if op.Txn != nil {
				s |= ReachableLimits(op.Txn)
				continue
			}
			ranges(op.Range)
			if op.ReturnPrev || (opkind.OfStep(op.Kind).Reads && !op.CountOnly) {
				s |= Response
			}
			if op.Lease != 0 {
				s |= Lease
			}
		}
	}
	return s
}

// LimitError says that a transaction has exceeded one of some limits.
type LimitError struct {
	Limits TxnLimits
	Err    error // what it matches; its text is used only if Limits is empty
}

func (e LimitError) Error() string {
	var parts []string
	for i, text := range limitTexts {
		if e.Limits&(1<<i) != 0 {
			parts = append(parts, text)
		}
	}
	if len(parts) == 0 {
		return e.Err.Error()
	}
	return fmt.Sprintf("%v: the transaction %s", kv.ErrTooLarge, strings.Join(parts, ", or "))
}

func (e LimitError) Unwrap() error { return e.Err }
