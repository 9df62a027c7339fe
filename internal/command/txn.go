package command

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/replkv/replkv/kv"
)

// The format of a Txn operation and its response:
//
//	txn      | n { compare } | n { step } of Then | n { step } of Else |
//	compare  | target | relation | range | value (bytes) or number |
//	range    | form | from (bytes) | to (bytes), with formBetween |
//	step     | kind | 1: range, lease, flags, TTL in ms with stepTTL, value (bytes); 2: range, limit, flags; 3: range, flags; 4: txn;
//	           5: as 1, with the delta (zigzag) in place of the value |
//	response | succeeded | n { flags | count | n { item } | sum (zigzag), with responseSum | response, with responseTxn } |

const (
	formKey     = 1 // one key
	formBetween = 2
	formOpen    = 3 // no upper bound
)

const (
	stepReturnPrev = 1 << iota
	stepReverse
	stepKeysOnly
	stepCountOnly
	stepKeepLease
	stepTTL // the TTL follows

	stepsKnown = 1<<iota - 1
)

func appendRange(dst []byte, r kv.Range) []byte {
	from, to, open := r.Bounds()
	switch _, single := r.Single(); {
	case open:
		return appendString(append(dst, formOpen), from)
	case single:
		return appendString(append(dst, formKey), from)
	}
	return appendString(appendString(append(dst, formBetween), from), to)
}

func rangeLen(r kv.Range) int {
	from, to, open := r.Bounds()
	if _, single := r.Single(); open || single {
		return 1 + bytesLen(from)
	}
	return 1 + bytesLen(from) + bytesLen(to)
}

func (d *decoder) keyRange() kv.Range {
	form := d.byte()
	from := string(d.bytes())
	switch form {
	case formKey:
		return kv.Key(from)
	case formBetween:
		return kv.Between(from, string(d.bytes()))
	case formOpen:
		return kv.From(from)
	}
	d.fail(fmt.Errorf("unknown range type %d", form))
	return kv.Range{}
}

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// AppendTxn appends the encoding of t, which must be valid.
func AppendTxn(dst []byte, t *kv.Txn) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(t.If)))
	for i := range t.If {
		c := &t.If[i]
		dst = appendRange(append(dst, byte(c.Target), byte(c.Is)), c.Range)
		if c.Target == kv.TargetValue {
			dst = appendBytes(dst, c.Value)
		} else {
			dst = binary.AppendUvarint(dst, uint64(c.Number))
		}
	}
	return appendBranch(appendBranch(dst, t.Then), t.Else)
}

func appendBranch(dst []byte, ops []kv.Op) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ops)))
	for i := range ops {
		op := &ops[i]
		dst = append(dst, byte(op.Kind))
		if op.Kind == kv.OpTxn {
			dst = AppendTxn(dst, op.Txn)
			continue
		}
		dst = appendRange(dst, op.Range)
		switch op.Kind {
		case kv.OpSet, kv.OpAdd:
			dst = binary.AppendUvarint(dst, uint64(op.Lease))
			dst = append(dst, stepFlags(op))
			if op.TTL != 0 {
				dst = binary.AppendUvarint(dst, Millis(op.TTL))
			}
			if op.Kind == kv.OpAdd {
				dst = binary.AppendUvarint(dst, zigzag(op.Delta))
			} else {
				dst = appendBytes(dst, op.Value)
			}
		case kv.OpGet:
			dst = append(binary.AppendUvarint(dst, uint64(op.Limit)), stepFlags(op))
		case kv.OpDelete:
			dst = append(dst, stepFlags(op))
		}
	}
	return dst
}

// txnLen returns the length of what AppendTxn appends.
func txnLen(t *kv.Txn) int {
	n := uvarintLen(uint64(len(t.If)))
	for i := range t.If {
		c := &t.If[i]
		n += 2 + rangeLen(c.Range)
		if c.Target == kv.TargetValue {
			n += bytesLen(c.Value)
		} else {
			n += uvarintLen(uint64(c.Number))
		}
	}
	return n + branchLen(t.Then) + branchLen(t.Else)
}

func branchLen(ops []kv.Op) int {
	n := uvarintLen(uint64(len(ops))) + len(ops)
	for i := range ops {
		op := &ops[i]
		if op.Kind == kv.OpTxn {
			n += txnLen(op.Txn)
			continue
		}
		n += rangeLen(op.Range)
		switch op.Kind {
		case kv.OpSet, kv.OpAdd:
			n += uvarintLen(uint64(op.Lease)) + 1
			if op.TTL != 0 {
				n += uvarintLen(Millis(op.TTL))
			}
			if op.Kind == kv.OpAdd {
				n += uvarintLen(zigzag(op.Delta))
			} else {
				n += bytesLen(op.Value)
			}
		case kv.OpGet:
			n += uvarintLen(uint64(op.Limit)) + 1
		case kv.OpDelete:
			n++
		}
	}
	return n
}

func stepFlags(op *kv.Op) (f byte) {
	for i, set := range [...]bool{op.ReturnPrev, op.Reverse, op.KeysOnly, op.CountOnly, op.KeepLease, op.TTL != 0} {
		if set {
			f |= 1 << i
		}
	}
	return f
}

// txn decodes a transaction. Its values point into the input. The result may still be invalid; see
// kv.Txn.Validate.
func (d *decoder) txn(depth int) *kv.Txn {
	if depth > kv.MaxTxnDepth {
		d.fail(fmt.Errorf("transactions must not be nested more than %d levels deep", kv.MaxTxnDepth))
		return &kv.Txn{}
	}
	t := &kv.Txn{}
	if n := d.count(5); n > 0 {
		t.If = make([]kv.Compare, n)
	}
	for i := range t.If {
		c := &t.If[i]
		c.Target, c.Is = kv.Target(d.byte()), kv.Relation(d.byte())
		c.Range = d.keyRange()
		if c.Target == kv.TargetValue {
			c.Value = d.bytes()
		} else {
			c.Number = int64(d.uvarint())
		}
	}
	t.Then, t.Else = d.branch(depth), d.branch(depth)
	return t
}

func (d *decoder) branch(depth int) []kv.Op {
	n := d.count(4)
	if n == 0 {
		return nil
	}
	ops := make([]kv.Op, n)
	for i := range ops {
		op := &ops[i]
		op.Kind = kv.OpKind(d.byte())
		switch op.Kind {
		case kv.OpTxn:
			op.Txn = d.txn(depth + 1)
			continue
		case kv.OpSet, kv.OpGet, kv.OpDelete, kv.OpAdd:
		default:
			d.fail(fmt.Errorf("unknown operation %d in a transaction", op.Kind))
			return nil
		}
		op.Range = d.keyRange()
		switch op.Kind {
		case kv.OpSet, kv.OpAdd:
			op.Lease = kv.LeaseID(d.uvarint())
			if d.stepFlags(op)&stepTTL != 0 {
				op.TTL = time.Duration(min(d.uvarint(), MaxLongLeaseTTL+1)) * time.Millisecond // Validate refuses a TTL that is too long
			}
			if op.Kind == kv.OpAdd {
				op.Delta = unzigzag(d.uvarint())
			} else {
				op.Value = d.bytes()
			}
		case kv.OpGet:
			op.Limit = int(d.uvarint())
			d.stepFlags(op)
		case kv.OpDelete:
			d.stepFlags(op)
		}
	}
	return ops
}

func (d *decoder) stepFlags(op *kv.Op) (f byte) {
	f = d.byte()
	if f&^stepsKnown != 0 {
		d.fail(fmt.Errorf("flags %#x", f))
	}
	op.ReturnPrev, op.Reverse = f&stepReturnPrev != 0, f&stepReverse != 0
	op.KeysOnly, op.CountOnly = f&stepKeysOnly != 0, f&stepCountOnly != 0
	op.KeepLease = f&stepKeepLease != 0
	return f
}

const (
	responseMore = 1 << iota
	responseTxn
	responseKeysOnly // the items' values are nil rather than empty
	responseSum      // a sum other than 0 follows the items
)

// AppendTxnResult appends the encoding of r without its revision, which is in OpResult.
func AppendTxnResult(dst []byte, r *kv.TxnResult) []byte {
	succeeded := byte(0)
	if r.Succeeded {
		succeeded = 1
	}
	dst = binary.AppendUvarint(append(dst, succeeded), uint64(len(r.Results)))
	for i := range r.Results {
		op := &r.Results[i]
		var flags byte
		if op.More {
			flags |= responseMore
		}
		if op.Txn != nil {
			flags |= responseTxn
		}
		if len(op.Items) > 0 && op.Items[0].Value == nil {
			flags |= responseKeysOnly
		}
		if op.Sum != 0 {
			flags |= responseSum
		}
		dst = binary.AppendUvarint(append(dst, flags), uint64(op.Count))
		dst = binary.AppendUvarint(dst, uint64(len(op.Items)))
		for j := range op.Items {
			dst = appendItem(dst, &op.Items[j])
		}
		if op.Sum != 0 {
			dst = binary.AppendUvarint(dst, zigzag(op.Sum))
		}
		if op.Txn != nil {
			dst = AppendTxnResult(dst, op.Txn)
		}
	}
	return dst
}

func appendItem(dst []byte, it *kv.Item) []byte {
	dst = appendBytes(appendString(dst, it.Key), it.Value)
	dst = binary.AppendUvarint(dst, uint64(it.CreateRevision))
	dst = binary.AppendUvarint(dst, uint64(it.ModRevision))
	dst = binary.AppendUvarint(dst, uint64(it.Version))
	return binary.AppendUvarint(dst, uint64(it.Lease))
}

// DecodeTxnResult decodes a response. The items do not alias b.
func DecodeTxnResult(b []byte) (kv.TxnResult, error) {
	d := decoder{b: b}
	r := d.txnResult(1)
	return r, d.finish("response of a transaction")
}

func (d *decoder) txnResult(depth int) (r kv.TxnResult) {
	if depth > kv.MaxTxnDepth {
		d.fail(fmt.Errorf("responses must not be nested more than %d levels deep", kv.MaxTxnDepth))
		return r
	}
	r.Succeeded = d.byte() == 1
	if n := d.count(3); n > 0 {
		r.Results = make([]kv.OpResult, n)
	}
	for i := range r.Results {
		op := &r.Results[i]
		flags := d.byte()
		op.More, op.Count = flags&responseMore != 0, int64(d.uvarint())
		if n := d.count(6); n > 0 {
			op.Items = make([]kv.Item, n)
		}
		for j := range op.Items {
			if op.Items[j] = d.item(); flags&responseKeysOnly != 0 {
				op.Items[j].Value = nil
			}
		}
		if flags&responseSum != 0 {
			op.Sum = unzigzag(d.uvarint())
		}
		if flags&responseTxn != 0 {
			inner := d.txnResult(depth + 1)
			op.Txn = &inner
		}
	}
	return r
}

func (d *decoder) item() kv.Item {
	return kv.Item{Key: string(d.bytes()), Value: append([]byte{}, d.bytes()...), CreateRevision: kv.Revision(d.uvarint()),
		ModRevision: kv.Revision(d.uvarint()), Version: int64(d.uvarint()), Lease: kv.LeaseID(d.uvarint())}
}
