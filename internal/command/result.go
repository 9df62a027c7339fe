package command

import (
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// BatchStatus is the result of a batch as a whole.
type BatchStatus uint8

const (
	// Applied means that each operation has its own result.
	Applied BatchStatus = 1
	// UnknownSession means that the session does not exist or has ended. This copy of the batch was
	// not applied, but an earlier copy may have been.
	UnknownSession BatchStatus = 2
	// BelowLowWater means that the client has already confirmed that it received the result.
	BelowLowWater BatchStatus = 3
	// OutsideWindow means that the sequence number is too high. The batch was not applied.
	OutsideWindow BatchStatus = 4
	// Forgotten means that the batch was applied earlier, but its result was too large to keep.
	Forgotten BatchStatus = 5
	// Crowded means that the batch was not applied, because the batches before it in the entry
	// required too much work. The leader proposes it again.
	Crowded BatchStatus = 6
)

// OpStatus is the result of one operation.
type OpStatus uint8

const (
	OK           OpStatus = 1
	Conflict     OpStatus = 2 // the condition was not met
	TooLarge     OpStatus = 3 // a range has too many keys or bytes
	Compacted    OpStatus = 4 // Compact: at or below the compacted revision
	Future       OpStatus = 5 // Compact: above the current revision
	Invalid      OpStatus = 6 // a field has an invalid value, such as an empty key
	Stale        OpStatus = 8 // OpenSession: the member has opened a later session; Revoke, Renew: wrong term or generation
	DroppedReply OpStatus = 7 // applied at Revision, but the response was too large to keep for a retry
	// OtherIdentity means that the directory in an OpenSession or Admit is not the one registered for
	// the member's ID.
	OtherIdentity OpStatus = 9
	// RemovedMember means that an OpenSession came from a member that has been removed.
	RemovedMember OpStatus = 10
	Exists        OpStatus = 11 // Grant: the ID is in use
	LeaseNotFound OpStatus = 12 // Set, Add, Revoke, Renew
	Full          OpStatus = 13 // OpenSession, Grant: the maximum number has been reached
	// NoSpace means that an operation that reads or returns data was not executed, because the
	// operations before it in the batch required too much work. The caller must resend it in a later
	// batch.
	NoSpace OpStatus = 14
	// NotInteger and Overflow mean that an Add, or an add in a Txn, found no number or would exceed an
	// int64.
	NotInteger OpStatus = 15
	Overflow   OpStatus = 16
)

// OpResult is the result of one operation.
type OpResult struct {
	Status   OpStatus
	Revision uint64 // revision of the store after the operation
	Deleted  uint64 // number of deleted keys; for an Add, see Sum
	Prev     []PrevItem
	// Response is the encoded result of a successful Txn, and empty otherwise.
	Response []byte
}

// PrevItem is the previous version of an item, as returned by an operation.
type PrevItem struct {
	Key, Value                  []byte
	Create, Mod, Version, Lease uint64
}

// BatchResult is the result of a batch.
type BatchResult struct {
	Status BatchStatus
	Ops    []OpResult
}

// Version 2 adds responses. Results without responses are still written as version 1.
const (
	resultVersion          = 1
	resultVersionResponses = 2
)

// MaxKeptResponse is the maximum size of an encoded batch result that is kept for retries. If the
// result is larger, a retry still reports that the batch was executed, but returns no data.
const MaxKeptResponse = 64 << 10

// AppendResult appends the encoding of r.
func AppendResult(dst []byte, r *BatchResult) []byte {
	version := byte(resultVersion)
	for i := range r.Ops {
		if len(r.Ops[i].Response) > 0 {
			version = resultVersionResponses
		}
	}
	dst = append(dst, version, byte(r.Status))
	dst = binary.AppendUvarint(dst, uint64(len(r.Ops)))
	revision := uint64(0) // the previous operation's revision; only the difference is stored, which usually takes one byte
	for i := range r.Ops {
		op := &r.Ops[i]
		dst = append(dst, byte(op.Status))
		dst = binary.AppendUvarint(dst, op.Revision-revision)
		revision = op.Revision
		dst = binary.AppendUvarint(dst, op.Deleted)
		dst = binary.AppendUvarint(dst, uint64(len(op.Prev)))
		for j := range op.Prev {
			p := &op.Prev[j]
			dst = appendBytes(dst, p.Key)
			dst = appendBytes(dst, p.Value)
			dst = binary.AppendUvarint(dst, p.Create)
			dst = binary.AppendUvarint(dst, p.Mod)
			dst = binary.AppendUvarint(dst, p.Version)
			dst = binary.AppendUvarint(dst, p.Lease)
		}
		if version == resultVersionResponses {
			dst = appendBytes(dst, op.Response)
		}
	}
	return dst
}

// WithoutResponses returns r without the data returned by its operations.
func (r *BatchResult) WithoutResponses() *BatchResult {
	out := &BatchResult{Status: r.Status, Ops: make([]OpResult, len(r.Ops))}
	for i, op := range r.Ops {
		out.Ops[i] = op.WithoutResponse()
	}
	return out
}

// PrevBytes returns the size of the previous keys and values.
func (r *OpResult) PrevBytes() (n int) {
	for i := range r.Prev {
		n += len(r.Prev[i].Key) + len(r.Prev[i].Value)
	}
	return n
}

// WithoutResponse returns r without its data. For a transaction, the result still says which branch
// was executed, so that an Update can tell whether it was committed.
func (r OpResult) WithoutResponse() OpResult {
	switch {
	case len(r.Response) > 0:
		r.Response, r.Status = []byte{r.Response[0], 0}, DroppedReply // no results
	case len(r.Prev) > 0:
		r.Prev, r.Status = nil, DroppedReply
	}
	return r
}

// DecodeResult decodes the result of a batch. Its byte slices alias b.
func DecodeResult(b []byte) (*BatchResult, error) {
	d := decoder{b: b}
	version := d.byte()
	if d.err == nil && version != resultVersion && version != resultVersionResponses {
		return nil, fmt.Errorf("%w: result version %d", kv.ErrFormatTooNew, version)
	}
	r := &BatchResult{Status: BatchStatus(d.byte())}
	n := d.count(4)
	if n > 0 {
		r.Ops = make([]OpResult, n)
	}
	revision := uint64(0)
	for i := range r.Ops {
		op := &r.Ops[i]
		op.Status = OpStatus(d.byte())
		revision += d.uvarint()
		op.Revision = revision
		op.Deleted = d.uvarint()
		prev := d.count(6)
		if prev > 0 {
			op.Prev = make([]PrevItem, prev)
		}
		for j := range op.Prev {
			op.Prev[j] = PrevItem{Key: d.bytes(), Value: d.bytes(),
				Create: d.uvarint(), Mod: d.uvarint(), Version: d.uvarint(), Lease: d.uvarint()}
		}
		if version == resultVersionResponses {
			op.Response = d.bytes()
		}
	}
	if err := d.finish("result"); err != nil {
		return nil, err
	}
	return r, nil
}
