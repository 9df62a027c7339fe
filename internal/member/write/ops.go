package write

import (
	"cmp"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// The highest limits that a Config may set. They exist because a log entry must fit into one
// message.
const (
	MaxKeyBytes   = kvimpl.MaxKeyBytes
	MaxValueBytes = 3 << 20
)

// Limits are those of one member's Config. They apply to the writes that arrive there. Apply has
// its own.
type Limits struct{ KeyBytes, ValueBytes, TxnOps int }

// BatchBytes limits the size of the batches that this member encodes. It leaves space for the
// largest single operation.
func (l Limits) BatchBytes() int {
	return max(consensus.MaxEntryBytes, l.KeyBytes+l.ValueBytes+batchOverhead)
}

// TxnBytes limits the size of an encoded transaction, which must fit into a batch.
func (l Limits) TxnBytes() int { return l.BatchBytes() - command.MaxBatchHeader }

// MaxBatchBytes limits the size of a batch from another member. That member's Config may allow
// more than this member's, because members are reconfigured one at a time.
const MaxBatchBytes = MaxKeyBytes + MaxValueBytes + batchOverhead

// batchOverhead is the size of a batch with one operation, without its key and value.
const batchOverhead = command.MaxBatchHeader + 64

// CheckKey checks a key that is to be read or deleted. The limits in Config apply only to writes,
// because data written under higher limits must remain accessible.
func CheckKey(key string) error { return checkKeyBytes(key, MaxKeyBytes, "the highest MaxKeyBytes") }

func checkKeyBytes(key string, limit int, setting string) error {
	switch {
	case key == "":
		return fmt.Errorf("%w: the key is empty", kv.ErrInvalidArgument)
	case len(key) > limit:
		return fmt.Errorf("%w: the key is %d bytes long; the limit is %d bytes (%s)", kv.ErrTooLarge, len(key), limit, setting)
	}
	return nil
}

// CheckRange checks the length of a range's bounds. Range.Validate checks that they are in order.
func CheckRange(r kv.Range) error {
	if from, to, _ := r.Bounds(); len(from) > MaxKeyBytes+1 || len(to) > MaxKeyBytes+1 {
		return fmt.Errorf("%w: a range bound is %d bytes long; the limit is %d bytes", kv.ErrTooLarge, max(len(from), len(to)), MaxKeyBytes+1)
	}
	return nil
}

// checkPut checks a key and a value before they are written.
func (l Limits) checkPut(key string, value []byte) error {
	if err := checkKeyBytes(key, l.KeyBytes, "MaxKeyBytes"); err != nil {
		return err
	}
	if len(value) > l.ValueBytes {
		return fmt.Errorf("%w: the value is %d bytes long; the limit is %d bytes (MaxValueBytes); store larger values with package blob, or with replkv blob put", kv.ErrTooLarge, len(value), l.ValueBytes)
	}
	return nil
}

// remote checks a remote client's write, and returns its operation.
func (l Limits) remote(x *session.RemoteWrite) (command.Op, error) {
	if x.Refused != nil {
		return command.Op{}, x.Refused
	}
	switch x.Kind {
	case command.Set:
		return l.Set(x.Key, x.Value, &x.Set)
	case command.Add:
		return l.Add(x.Key, x.Delta, &x.Set)
	case command.Delete:
		return l.Delete(x.Key, &x.Delete)
	case command.DeleteRange:
		return l.DeleteRange(x.Range, &x.Delete)
	case command.Txn:
		return l.Txn(&x.Txn)
	case command.Grant:
		return Grant(x.Lease, x.TTL), nil
	case command.Recreate:
		return Recreate(x.Lease, x.TTL, x.Remaining), nil
	case command.Revoke:
		return command.Op{Kind: command.Revoke, Lease: uint64(x.Lease)}, nil
	}
	return command.Op{}, fmt.Errorf("%w: clients cannot send the operation %v", kv.ErrInvalidArgument, x.Kind)
}

// Set checks the arguments of that call, and returns its operation.
func (l Limits) Set(key string, value []byte, o *kv.SetOptions) (command.Op, error) {
	err := l.checkPut(key, value)
	if err == nil {
		err = o.Validate()
	}
	return command.Op{Kind: command.Set, Key: []byte(key), Value: value, Conditional: o.Conditional, IfRevision: uint64(o.IfRevision),
		Lease: uint64(o.Lease), KeepLease: o.KeepLease, TTL: command.Millis(o.TTL), ReturnPrev: o.Prev != nil}, err
}

// Add checks the arguments of that call, and returns its operation.
func (l Limits) Add(key string, delta int64, o *kv.SetOptions) (command.Op, error) {
	return command.Op{Kind: command.Add, Key: []byte(key), Delta: delta, Lease: uint64(o.Lease), TTL: command.Millis(o.TTL)},
		cmp.Or(l.checkPut(key, nil), o.ValidateAdd())
}

// Delete checks the arguments of that call, and returns its operation.
func (l Limits) Delete(key string, o *kv.DeleteOptions) (command.Op, error) {
	err := CheckKey(key)
	if err == nil && o.IfRevision < 0 {
		err = fmt.Errorf("%w: revision %d is negative", kv.ErrInvalidArgument, o.IfRevision)
	}
	return command.Op{Kind: command.Delete, Key: []byte(key), ReturnPrev: o.ReturnPrev, Conditional: o.Conditional, IfRevision: uint64(o.IfRevision)}, err
}

// DeleteRange checks the arguments of that call, and returns its operation.
func (l Limits) DeleteRange(r kv.Range, o *kv.DeleteOptions) (command.Op, error) {
	err := r.Validate()
	if err == nil {
		err = CheckRange(r)
	}
	if err == nil && o.Conditional {
		err = fmt.Errorf("%w: DeleteRange does not support conditions", kv.ErrInvalidArgument)
	}
	from, to, open := r.Bounds()
	return command.Op{Kind: command.DeleteRange, Key: []byte(from), To: []byte(to), Open: open, ReturnPrev: o.ReturnPrev,
		MaxKeys: uint64(l.TxnOps)}, err
}

// Grant returns the operation that creates a lease.
func Grant(id kv.LeaseID, ttl time.Duration) command.Op {
	return command.Op{Kind: command.Grant, Lease: uint64(id), TTL: command.Millis(ttl)}
}

// Recreate returns the operation that creates a lease like that of kv.TTL, with only a part of its
// time left.
func Recreate(id kv.LeaseID, ttl, remaining time.Duration) command.Op {
	return command.Op{Kind: command.Recreate, Lease: uint64(id), TTL: command.Millis(ttl), Remaining: command.Millis(remaining)}
}

// Txn checks a transaction, and returns its operation.
func (l Limits) Txn(t *kv.Txn) (command.Op, error) {
	op := command.Op{Kind: command.Txn, Txn: t}
	if err := t.Validate(); err != nil {
		return op, err
	}
	if n := t.Size(); n > l.TxnOps {
		return op, fmt.Errorf("%w: %d comparisons and operations exceed the limit of %d (MaxTxnOps); a BulkWriter writes any number of keys, in several transactions", kv.ErrTooLarge, n, l.TxnOps)
	}
	if err := l.checkTxn(t); err != nil {
		return op, err
	}
	if n, limit := command.OpLen(&op), l.TxnBytes(); n > limit {
		return op, fmt.Errorf("%w: the transaction is %d bytes long; the limit is %d bytes; a BulkWriter writes any amount, in several transactions", kv.ErrTooLarge, n, limit)
	}
	return op, nil
}

// checkTxn checks the sizes of all keys and values.
func (l Limits) checkTxn(t *kv.Txn) error {
	err := checkComparisons(t)
	for op := range command.Steps(t) {
		switch key, _, _ := op.Range.Bounds(); {
		case err != nil:
			return err
		case op.Kind == kv.OpTxn:
			err = checkComparisons(op.Txn)
		case opkind.OfStep(op.Kind).Puts == opkind.Value:
			err = l.checkPut(key, op.Value)
		case opkind.OfStep(op.Kind).Puts == opkind.Number:
			err = l.checkPut(key, nil)
		default:
			err = CheckRange(op.Range)
		}
	}
	return err
}

func checkComparisons(t *kv.Txn) (err error) {
	for i := range t.If {
		err = cmp.Or(err, CheckRange(t.If[i].Range))
	}
	return err
}
