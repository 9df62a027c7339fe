package kv

import (
	"bytes"
	"cmp"
	"time"
)

// Txn is a transaction like etcd's. If all comparisons in If hold, the operations in Then run;
// otherwise, those in Else run. Either all of them take effect, at a single revision, or none do. A
// Txn takes one round trip. If your transaction does not fit this form, use Update.
//
// A branch must not put the same key twice, or both put and delete it.
type Txn struct {
	If   []Compare // if empty, Then runs
	Then []Op
	Else []Op
}

// Compare is a condition on a key, or on all existing keys in a range. If the key does not exist,
// its revisions, version and lease are 0, and any comparison with its value fails. An empty range
// is treated like a key that does not exist.
//
// Values are compared by their bytes, also those of counters: "3" is greater than "19". To decide by a counter's
// number, read it in an Update.
type Compare struct {
	Range  Range
	Target Target
	Is     Relation
	Value  []byte // for TargetValue
	Number int64  // for all other targets
}

// Target is the property that a Compare examines. The numbers are part of the log format.
type Target uint8

const (
	TargetVersion        Target = 1
	TargetCreateRevision Target = 2
	TargetModRevision    Target = 3
	TargetValue          Target = 4
	TargetLease          Target = 5
	// TargetUnchanged holds if no key in the range was put or deleted after revision Number. It does
	// not hold if the store can no longer tell, because the revision has been compacted or too much
	// has changed. Is must be Equal.
	TargetUnchanged Target = 6
)

// Relation is the required relation between the stored property and the value in the Compare. The
// numbers are part of the log format.
type Relation uint8

const (
	Equal    Relation = 1
	NotEqual Relation = 2
	Less     Relation = 3 // the stored property is less
	Greater  Relation = 4
)

// Holds evaluates the comparison for an item. Pass the zero Item if the key does not exist. Holds
// does not support TargetUnchanged. It is exported for implementations of KV.
func (c *Compare) Holds(it *Item) bool {
	var n int
	switch c.Target {
	case TargetVersion:
		n = cmp.Compare(it.Version, c.Number)
	case TargetCreateRevision:
		n = cmp.Compare(int64(it.CreateRevision), c.Number)
	case TargetModRevision:
		n = cmp.Compare(int64(it.ModRevision), c.Number)
	case TargetLease:
		n = cmp.Compare(int64(it.Lease), c.Number)
	case TargetValue:
		n = bytes.Compare(it.Value, c.Value)
	}
	switch c.Is {
	case Equal:
		return n == 0
	case NotEqual:
		return n != 0
	case Less:
		return n < 0
	}
	return n > 0
}

// Exists returns a comparison that holds if the key exists.
func Exists(key string) Compare {
	return Compare{Range: Key(key), Target: TargetVersion, Is: Greater}
}

// Absent returns a comparison that holds if the key does not exist.
func Absent(key string) Compare {
	return Compare{Range: Key(key), Target: TargetVersion, Is: Equal}
}

// ValueIs returns a comparison that holds if the key exists and has this value.
func ValueIs(key string, value []byte) Compare {
	return Compare{Range: Key(key), Target: TargetValue, Is: Equal, Value: value}
}

// RevisionIs returns a comparison that holds if the key's ModRevision is rev. RevisionIs(key, 0)
// holds if the key does not exist.
func RevisionIs(key string, rev Revision) Compare {
	return Compare{Range: Key(key), Target: TargetModRevision, Is: Equal, Number: int64(rev)}
}

// Unchanged returns a comparison that holds if no key in r was put or deleted after rev.
func Unchanged(r Range, rev Revision) Compare {
	return Compare{Range: r, Target: TargetUnchanged, Is: Equal, Number: int64(rev)}
}

// Op is a step of a transaction. Create one with SetOp, AddOp, GetOp, DeleteOp or TxnOp, and set its
// other fields as needed.
type Op struct {
	Kind  OpKind
	Range Range  // for OpSet and OpAdd, the range that contains only the key
	Value []byte // OpSet

	Lease      LeaseID       // OpSet, OpAdd: see WithLease
	KeepLease  bool          // OpSet: see the option KeepLease. OpAdd always keeps the lease
	TTL        time.Duration // OpSet, OpAdd: see the option TTL
	ReturnPrev bool          // OpSet, OpAdd, OpDelete: return the previous items

	Limit     int  // OpGet: maximum number of items; 0 means all
	Reverse   bool // OpGet
	KeysOnly  bool // OpGet: without values
	CountOnly bool // OpGet: return only the number of items

	Txn *Txn // OpTxn

	Delta int64 // OpAdd
}

// OpKind is the kind of an Op. The numbers are part of the log format.
type OpKind uint8

const (
	OpSet    OpKind = 1
	OpGet    OpKind = 2
	OpDelete OpKind = 3
	OpTxn    OpKind = 4
	OpAdd    OpKind = 5
)

// SetOp returns a step that stores value under key.
func SetOp(key string, value []byte) Op { return Op{Kind: OpSet, Range: Key(key), Value: value} }

// GetOp returns a step that reads the items in r. It sees the effects of earlier steps.
func GetOp(r Range) Op { return Op{Kind: OpGet, Range: r} }

// DeleteOp returns a step that deletes the keys in r.
func DeleteOp(r Range) Op { return Op{Kind: OpDelete, Range: r} }

// TxnOp returns a step that runs a nested transaction. It sees the effects of earlier steps.
func TxnOp(t Txn) Op { return Op{Kind: OpTxn, Txn: &t} }

// TxnResult is the result of a transaction.
type TxnResult struct {
	Succeeded bool     // whether the comparisons held, so that Then ran
	Revision  Revision // revision of the store after the transaction
	Results   []OpResult
}

// OpResult is the result of one step.
type OpResult struct {
	// Items contains the items found by an OpGet, in key order, or the previous items of an OpSet,
	// OpAdd or OpDelete with ReturnPrev. They belong to the caller.
	Items []Item
	More  bool       // OpGet: there are more items than Limit
	Count int64      // OpGet: number of Items, or with CountOnly, of all items in the range; OpDelete: number of deleted keys
	Txn   *TxnResult // OpTxn; its Revision is not set
	Sum   int64      // OpAdd: the key's new number
}
