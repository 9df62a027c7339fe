package command

import (
	"encoding/binary"
	"math"
	"time"
)

// The functions in this file encode operations on leases. Times are in milliseconds.

// The limits that the state machine enforces. They are part of the format.
const (
	MaxLeaseID  = math.MaxInt64
	MinLeaseTTL = 1_000
	MaxLeaseTTL = 30 * 24 * 3600 * 1000 // 30 days; see kv.MaxLeaseTTL
	// MaxLongLeaseTTL replaces MaxLeaseTTL from Format2 on; see kv.MaxLongLeaseTTL.
	MaxLongLeaseTTL = 9_000_000_000_000
)

// Millis converts d to milliseconds. It rounds up, so that nothing expires early.
func Millis(d time.Duration) uint64 {
	ms := d / time.Millisecond
	if d%time.Millisecond > 0 {
		ms++
	}
	return uint64(ms)
}

// Extended returns the result of an Extend that has succeeded.
func Extended(ttl time.Duration) OpResult { return OpResult{Status: OK, Deleted: Millis(ttl)} }

// TTL returns the argument of Extended.
func (r *OpResult) TTL() time.Duration { return time.Duration(r.Deleted) * time.Millisecond }

// leaseFields returns the fields that follow the lease's ID in the body.
func (op *Op) leaseFields() []*uint64 {
	switch op.Kind {
	case Grant:
		return []*uint64{&op.TTL}
	case Recreate:
		return []*uint64{&op.TTL, &op.Remaining}
	case Expire:
		return []*uint64{&op.Deadline}
	case Extend:
		return nil
	case Revoke:
		return []*uint64{&op.Term, &op.Generation}
	}
	return []*uint64{&op.TTL, &op.Term, &op.Generation}
}

func (op *Op) appendLease(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, op.Lease)
	for _, f := range op.leaseFields() {
		dst = binary.AppendUvarint(dst, *f)
	}
	return dst
}

func (op *Op) leaseLen() int {
	n := uvarintLen(op.Lease)
	for _, f := range op.leaseFields() {
		n += uvarintLen(*f)
	}
	return n
}

func (op *Op) decodeLease(d *decoder) {
	op.Lease = d.uvarint()
	for _, f := range op.leaseFields() {
		*f = d.uvarint()
	}
}

// SetsTTL reports whether an encoded envelope has an operation that may give a key a TTL. It also
// does so for an envelope that cannot be decoded.
func SetsTTL(envelope []byte) (sets bool) {
	e, err := DecodeEnvelope(envelope)
	for _, raw := range e.Batches {
		b, err := DecodeBatch(raw)
		if err == nil {
			err = b.Ops(func(_ int, op *Op) error {
				sets = sets || op.setsTTL()
				return nil
			})
		}
		if sets || err != nil {
			return true
		}
	}
	return err != nil
}

func (op *Op) setsTTL() bool {
	switch op.Kind {
	case Set, Add, Recreate:
		return op.TTL != 0
	case Txn:
		return MaxTTL(op.Txn) > 0
	}
	return false
}
