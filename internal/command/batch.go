package command

import (
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// SessionID identifies a session. Its owner chooses it at random.
type SessionID [16]byte

// NoSession is the session of batches that can safely be applied more than once. They may only
// contain Epoch, OpenSession, Compact, Admit, Renew, or Revoke with a term.
var NoSession SessionID

// SessionWindow is how far a batch's sequence number may be above the low-water mark. Batches
// beyond that are refused. The value is part of the format.
const SessionWindow = 64

// SessionAtWorkEntries is the number of log entries after which an idle client's session can be
// evicted, even if the replicated time has stood still. The value is part of the format.
const SessionAtWorkEntries = 100_000

// Batch is a group of operations that are applied exactly once. Retries send the same bytes.
type Batch struct {
	Session  SessionID
	Seq      uint64 // the batch's number in the session, starting at 1; 0 with NoSession
	LowWater uint64 // the client has received the results of all batches up to this number
	ops      []byte
	n        int
}

// Alone encodes a batch with a single operation that does not need a session.
func Alone(op *Op) []byte { return AppendOp(AppendBatchHeader(nil, NoSession, 0, 0, 1), op) }

// AppendBatchHeader appends the header for a batch with n operations, which the caller must then
// append.
func AppendBatchHeader(dst []byte, session SessionID, seq, lowWater uint64, n int) []byte {
	dst = append(dst, session[:]...)
	dst = binary.AppendUvarint(dst, seq)
	dst = binary.AppendUvarint(dst, lowWater)
	return binary.AppendUvarint(dst, uint64(n))
}

// A Draft is a batch whose last operations are not encoded yet. It refers to their keys and values,
// so it can wait without a copy of them.
type Draft struct {
	Head []byte // the header and the operations before Ops
	Ops  []*Op
}

// Size returns the length of the batch's encoding.
func (d Draft) Size() int {
	n := len(d.Head)
	for _, op := range d.Ops {
		n += OpLen(op)
	}
	return n
}

func (d Draft) appendTo(dst []byte) []byte {
	dst = append(dst, d.Head...)
	for _, op := range d.Ops {
		dst = AppendOp(dst, op)
	}
	return dst
}

// Encode returns the batch's encoding, which does not refer to Ops.
func (d Draft) Encode() []byte {
	if len(d.Ops) == 0 {
		return d.Head
	}
	return d.appendTo(make([]byte, 0, d.Size()))
}

// MaxBatchHeader is the maximum length of a batch's header.
const MaxBatchHeader = 16 + 3*binary.MaxVarintLen64

// DecodeBatch decodes a batch's header. Ops decodes the rest.
func DecodeBatch(b []byte) (Batch, error) {
	d := decoder{b: b}
	var out Batch
	copy(out.Session[:], d.take(len(out.Session)))
	out.Seq = d.uvarint()
	out.LowWater = d.uvarint()
	out.n = d.count(3)
	if d.err != nil {
		return Batch{}, fmt.Errorf("%w: batch: %v", kv.ErrCorrupt, d.err)
	}
	out.ops = d.b
	return out, nil
}

// Len returns the number of operations.
func (b *Batch) Len() int { return b.n }

// Ops calls fn with each operation in order. It stops at the first error, whether it comes from fn
// or from decoding.
func (b *Batch) Ops(fn func(i int, op *Op) error) error {
	return b.OpsAhead(make([]Op, 1), func([]Op) {}, fn)
}

// OpsAhead is like Ops, but decodes as many operations at a time as fit into buf. It passes them to
// ahead before it calls fn with the first of them.
func (b *Batch) OpsAhead(buf []Op, ahead func([]Op), fn func(i int, op *Op) error) error {
	defer clear(buf[:min(len(buf), b.n)]) // the operations refer to the batch's memory
	d := decoder{b: b.ops}
	for first := 0; first < b.n; first += len(buf) {
		ops := buf[:min(len(buf), b.n-first)]
		for i := range ops {
			if err := decodeOp(&d, &ops[i]); err != nil {
				return err
			}
		}
		ahead(ops)
		for i := range ops {
			if err := fn(first+i, &ops[i]); err != nil {
				return err
			}
		}
	}
	return d.finish("batch")
}
