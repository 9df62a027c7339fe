package command

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/kv"
)

// Kind is a kind of operation. The numbers are part of the format. Each needs a row in package opkind.
type Kind uint8

const (
	Set         Kind = 1
	Delete      Kind = 2
	DeleteRange Kind = 3
	Epoch       Kind = 4 // first command of a leader's term; the leader serves reads once it has been applied
	OpenSession Kind = 5
	Compact     Kind = 6
	Admit       Kind = 8 // allows a member to join with a particular directory; proposed before the configuration that includes that member
	Txn         Kind = 9
	Grant       Kind = 10
	Revoke      Kind = 11 // requested by a user, or proposed because the lease has expired
	Renew       Kind = 12 // records a lease's remaining time according to the leader's clock
	Raise       Kind = 13 // raises the format; proposed only after all members have confirmed that they know it
	Spare       Kind = 14 // marks a non-voter as a spare, and records which voter it is about to replace
	Add         Kind = 15
	Name        Kind = 16 // gives the history its lineage, unless it has one
	Bar         Kind = 17 // keeps a member's present and earlier directories out once it is removed
	Expire      Kind = 18 // ends a lease on disk if it is due
	Extend      Kind = 19 // keeps a lease on disk alive
	Recreate    Kind = 20 // like Grant, for a lease that a TTL has created elsewhere
)

func (k Kind) String() string {
	if row := opkind.OfCommand(k); row.Known() {
		return row.Name
	}
	return fmt.Sprintf("Kind(%d)", uint8(k))
}

// opVersion is the current version of all operations.
const opVersion = 1

// Op is a decoded operation. Which fields are used depends on Kind. The byte slices point into the
// log entry.
type Op struct {
	Kind Kind

	Key         []byte // Set, Add, Delete; DeleteRange: start of the range
	To          []byte // DeleteRange: end of the range, exclusive
	Open        bool   // DeleteRange: no upper bound
	Value       []byte // Set
	Delta       int64  // Add
	Conditional bool   // Set, Delete
	IfRevision  uint64 // Set, Delete with Conditional; 0 means that the key must not exist
	ReturnPrev  bool   // Set, Delete, DeleteRange
	Lease       uint64 // Set, Add, and the operations on leases
	KeepLease   bool   // Set: an existing key keeps its lease
	MaxKeys     uint64 // DeleteRange: the caller's limit; 0 means none

	Ordinal  uint64    // OpenSession: increases with each session that the member has opened since it was started
	Member   []byte    // Epoch, OpenSession, Admit, Spare, Bar: the member's ID; empty for remote clients
	Session  SessionID // OpenSession
	Revision uint64    // Compact

	Incarnation [16]byte // OpenSession by a member, Admit: identifies the directory; zero in an Admit if not known yet
	Starts      []Start  // OpenSession by a member: a Start for each time its directory was opened, oldest first; the last is the current one
	Since       uint64   // OpenSession by a member: index of a configuration that included its directory
	Promote     bool     // Admit: the member becomes a voter once it has caught up
	Fresh       bool     // Admit: the ID is not in the configuration, so discard what was known about it
	AsSpare     bool     // Admit: the member is a spare

	Txn       *kv.Txn // Txn; its values alias the entry
	TTL       uint64  // in milliseconds: Set and Add (see kv.TTL), Grant, Recreate, Renew (remaining time)
	Remaining uint64  // Recreate: what is left of TTL
	Deadline  uint64  // Expire: the running time at which the leader has found the lease in the index
	// Term is the term of the leader that proposed a Renew, or the Revoke of an expired lease. If it
	// does not match the current term, the operation is refused. It is 0 if a user revoked the lease.
	Term       uint64
	Generation uint64 // only with Term: distinguishes successive leases with the same ID

	Format      kv.Format // Raise
	ConfigIndex uint64    // Raise: the configuration whose members have confirmed the format
	Replaces    []byte    // Spare: the ID of a voter; may be empty
	Lineage     [16]byte  // Name
}

// Start records that a member's directory was opened.
type Start struct {
	Number uint64
	Boot   uint64 // random
}

// MaxStarts limits the length of Op.Starts.
const MaxStarts = 64

const (
	flagConditional = 1 << iota
	flagReturnPrev
	flagOpen
	flagLease
	flagKeepLease
	flagTTL

	flagsKnown = 1<<iota - 1
)

// Returns reports whether the operation may return data or read a range.
func (op *Op) Returns() bool { return op.Kind == Txn || op.Kind == DeleteRange || op.ReturnPrev }

func (op *Op) flags() byte {
	var f byte
	if op.Conditional {
		f |= flagConditional
	}
	if op.ReturnPrev {
		f |= flagReturnPrev
	}
	if op.Open {
		f |= flagOpen
	}
	if op.Lease != 0 {
		f |= flagLease
	}
	if op.KeepLease {
		f |= flagKeepLease
	}
	if op.TTL != 0 {
		f |= flagTTL
	}
	return f
}

// AppendOp appends the encoding of op: kind, version, body length, body.
func AppendOp(dst []byte, op *Op) []byte {
	dst = append(dst, byte(op.Kind), opVersion)
	dst = binary.AppendUvarint(dst, uint64(op.bodyLen()))
	return op.appendBody(dst)
}

// OpLen returns the length of op's encoding.
func OpLen(op *Op) int {
	n := op.bodyLen()
	return 2 + uvarintLen(uint64(n)) + n
}

func (op *Op) appendBody(dst []byte) []byte {
	switch op.Kind {
	case Set, Delete, DeleteRange:
		dst = append(dst, op.flags())
		dst = appendBytes(dst, op.Key)
		if op.Conditional {
			dst = binary.AppendUvarint(dst, op.IfRevision)
		}
		if op.Lease != 0 {
			dst = binary.AppendUvarint(dst, op.Lease)
		}
		if op.TTL != 0 {
			dst = binary.AppendUvarint(dst, op.TTL)
		}
		if op.Kind == DeleteRange {
			dst = appendBytes(dst, op.To)
			dst = binary.AppendUvarint(dst, op.MaxKeys)
		}
		if op.Kind == Set {
			dst = append(dst, op.Value...)
		}
	case Add:
		dst = op.appendAdd(dst)
	case Epoch, Bar:
		dst = appendBytes(dst, op.Member)
	case Name:
		dst = append(dst, op.Lineage[:]...)
	case OpenSession:
		dst = append(dst, op.Session[:]...)
		dst = binary.AppendUvarint(dst, op.Ordinal)
		dst = appendBytes(dst, op.Member)
		if len(op.Member) > 0 {
			dst = op.appendStarts(dst)
		}
	case Compact:
		dst = binary.AppendUvarint(dst, op.Revision)
	case Admit:
		dst = append(dst, op.admitFlags())
		dst = append(dst, op.Incarnation[:]...)
		dst = appendBytes(dst, op.Member)
	case Txn:
		dst = AppendTxn(dst, op.Txn)
	case Grant, Revoke, Renew, Expire, Extend, Recreate:
		dst = op.appendLease(dst)
	case Spare:
		dst = appendBytes(appendBytes(dst, op.Member), op.Replaces)
	case Raise:
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(op.Format)), op.ConfigIndex)
	}
	return dst
}

func (op *Op) appendStarts(dst []byte) []byte {
	dst = append(dst, op.Incarnation[:]...)
	dst = binary.AppendUvarint(dst, op.Since)
	dst = binary.AppendUvarint(dst, uint64(len(op.Starts)))
	for _, s := range op.Starts {
		dst = binary.AppendUvarint(dst, s.Number)
		dst = binary.LittleEndian.AppendUint64(dst, s.Boot)
	}
	return dst
}

func (op *Op) startsLen() int {
	n := len(op.Incarnation) + uvarintLen(op.Since) + uvarintLen(uint64(len(op.Starts)))
	for _, s := range op.Starts {
		n += uvarintLen(s.Number) + 8
	}
	return n
}

const (
	admitPromote = 1 << iota
	admitFresh
	admitSpare

	admitKnown = admitPromote | admitFresh | admitSpare
)

func (op *Op) admitFlags() (f byte) {
	if op.Promote {
		f |= admitPromote
	}
	if op.Fresh {
		f |= admitFresh
	}
	if op.AsSpare {
		f |= admitSpare
	}
	return f
}

func (op *Op) bodyLen() int {
	n := 0
	switch op.Kind {
	case Set, Delete, DeleteRange:
		n = 1 + bytesLen(op.Key)
		if op.Conditional {
			n += uvarintLen(op.IfRevision)
		}
		if op.Lease != 0 {
			n += uvarintLen(op.Lease)
		}
		if op.TTL != 0 {
			n += uvarintLen(op.TTL)
		}
		if op.Kind == DeleteRange {
			n += bytesLen(op.To) + uvarintLen(op.MaxKeys)
		}
		if op.Kind == Set {
			n += len(op.Value)
		}
	case Add:
		n = op.addLen()
	case Name:
		n = len(op.Lineage)
	case Epoch, Bar:
		n = bytesLen(op.Member)
	case OpenSession:
		n = len(op.Session) + uvarintLen(op.Ordinal) + bytesLen(op.Member)
		if len(op.Member) > 0 {
			n += op.startsLen()
		}
	case Compact:
		n = uvarintLen(op.Revision)
	case Admit:
		n = 1 + len(op.Incarnation) + bytesLen(op.Member)
	case Txn:
		n = txnLen(op.Txn)
	case Grant, Revoke, Renew, Expire, Extend, Recreate:
		n = op.leaseLen()
	case Spare:
		n = bytesLen(op.Member) + bytesLen(op.Replaces)
	case Raise:
		n = uvarintLen(uint64(op.Format)) + uvarintLen(op.ConfigIndex)
	}
	return n
}

// bytesLen returns the length of what appendBytes or appendString appends.
func bytesLen[T []byte | string](b T) int { return uvarintLen(uint64(len(b))) + len(b) }

func uvarintLen(v uint64) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

func decodeOp(d *decoder, op *Op) error {
	*op = Op{Kind: Kind(d.byte())}
	version := d.byte()
	body := decoder{b: d.bytes()}
	if d.err != nil {
		return fmt.Errorf("%w: operation: %v", kv.ErrCorrupt, d.err)
	}
	if !opkind.OfCommand(op.Kind).Known() || version != opVersion {
		return fmt.Errorf("%w: unknown operation %v, version %d", kv.ErrFormatTooNew, op.Kind, version)
	}
	op.decodeBody(&body)
	return body.finish(op.Kind.String())
}

func (op *Op) decodeBody(d *decoder) {
	switch op.Kind {
	case Set, Delete, DeleteRange:
		op.decodeData(d)
	case Add:
		op.decodeAdd(d)
	case Epoch, Bar:
		op.Member = d.bytes()
	case Name:
		copy(op.Lineage[:], d.take(len(op.Lineage)))
	case OpenSession:
		copy(op.Session[:], d.take(len(op.Session)))
		op.Ordinal = d.uvarint()
		op.Member = d.bytes()
		if len(op.Member) > 0 {
			op.decodeStarts(d)
		}
	case Compact:
		op.Revision = d.uvarint()
	case Admit:
		flags := d.byte()
		if flags&^admitKnown != 0 {
			d.fail(fmt.Errorf("flags %#x", flags))
			return
		}
		op.Promote, op.Fresh, op.AsSpare = flags&admitPromote != 0, flags&admitFresh != 0, flags&admitSpare != 0
		copy(op.Incarnation[:], d.take(len(op.Incarnation)))
		op.Member = d.bytes()
	case Txn:
		op.Txn = d.txn(1)
	case Grant, Revoke, Renew, Expire, Extend, Recreate:
		op.decodeLease(d)
	case Spare:
		op.Member = d.bytes()
		op.Replaces = d.bytes()
	case Raise:
		op.Format = kv.Format(min(d.uvarint(), math.MaxUint32))
		op.ConfigIndex = d.uvarint()
	}
}

func (op *Op) decodeStarts(d *decoder) {
	copy(op.Incarnation[:], d.take(len(op.Incarnation)))
	op.Since = d.uvarint()
	n := d.count(9)
	if n == 0 || n > MaxStarts {
		d.fail(fmt.Errorf("invalid number of starts: %d", n))
		return
	}
	op.Starts = make([]Start, n)
	for i := range op.Starts {
		op.Starts[i].Number = d.uvarint()
		if b := d.take(8); len(b) == 8 {
			op.Starts[i].Boot = binary.LittleEndian.Uint64(b)
		}
	}
}

func (op *Op) decodeData(d *decoder) {
	flags := d.byte()
	if flags&^flagsKnown != 0 {
		d.fail(fmt.Errorf("flags %#x", flags))
		return
	}
	op.Conditional = flags&flagConditional != 0
	op.ReturnPrev = flags&flagReturnPrev != 0
	op.Open = flags&flagOpen != 0
	op.KeepLease = flags&flagKeepLease != 0
	op.Key = d.bytes()
	if op.Conditional {
		op.IfRevision = d.uvarint()
	}
	if flags&flagLease != 0 {
		op.Lease = d.uvarint()
	}
	if flags&flagTTL != 0 {
		op.TTL = d.uvarint()
	}
	switch op.Kind {
	case DeleteRange:
		op.To = d.bytes()
		op.MaxKeys = d.uvarint()
	case Set:
		op.Value = d.take(len(d.b))
	}
}
