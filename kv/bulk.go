package kv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
)

// BulkWriter writes any number of keys, much faster than a loop of Sets:
//
//	w := kv.NewBulkWriter(ctx, db)
//	for key, value := range data {
//		if err := w.Set(key, value); err != nil {
//			return err
//		}
//	}
//	return w.Flush()
//
// It collects the writes into transactions, and has several of them in flight. It holds about 5,000
// writes or 1.25 MiB, or five writes if they are larger. Set and Delete wait while that is used up.
// Writes to the same key take effect in the order of the calls. Other writes may overtake each
// other, and readers can see some of them before the rest.
//
// The first failure stops the writer. From then on, Set, Delete and Flush return the same
// *BulkError, and nothing is in flight. Only one goroutine at a time may call these methods.
type BulkWriter struct{ p *pipeline[plainWrite] }

// BulkCounts counts the writes of a bulk writer that are complete.
type BulkCounts struct {
	Written int64
	Skipped int64 // writes whose condition (IfAbsent, IfRevision) did not hold
}

// BulkWrite identifies one write of a bulk writer.
type BulkWrite struct {
	Number int64 // how many writes were passed to the writer before this one
	Key    string
}

// BulkError describes why a bulk writer stopped, and what it left undone. It covers the writes up
// to and including the call that first returned it. Each of them that is in neither list was
// written, or was skipped because of its condition.
type BulkError struct {
	// Err is the cause. Its outcome (OutcomeOf) is unknown if Unknown is not empty, and "not done"
	// otherwise.
	Err error
	// Refused is the write that caused the error, for example because it is too large. All writes
	// before it are complete. Refused is nil if no single write is at fault.
	Refused    *BulkWrite
	NotWritten []BulkWrite // were not applied and never will be, in order; includes Refused
	Unknown    []BulkWrite // may have been applied, or may still be applied later, in order
}

func (e *BulkError) Error() string {
	rest := fmt.Sprintf("%d not written, %d with unknown outcome", len(e.NotWritten), len(e.Unknown))
	if e.Refused != nil {
		return fmt.Sprintf("%v (bulk write of key %.100q; %s)", e.Err, e.Refused.Key, rest)
	}
	return fmt.Sprintf("%v (bulk write; %s)", e.Err, rest)
}

func (e *BulkError) Unwrap() error { return e.Err }

// NewBulkWriter returns a writer for s. ctx applies to all of its writes: when ctx is done, the
// writer fails, and the outcome of the writes in flight is usually unknown.
func NewBulkWriter(ctx context.Context, s KV) *BulkWriter {
	return &BulkWriter{newPipeline(ctx, func(writes []*queued[plainWrite]) error { return commitPlain(ctx, s, writes) })}
}

// Set adds a write that stores a copy of value under key. If a condition (IfAbsent, IfRevision)
// does not hold, that write is skipped, which is not an error. Set does not accept ReturnPrevTo.
// The error may be that of an earlier write.
func (w *BulkWriter) Set(key string, value []byte, opts ...SetOption) error {
	o, err := bulkOptions(key, opts)
	if err != nil {
		return w.p.refuse(key, err)
	}
	op := SetOp(key, bytes.Clone(value))
	op.Lease = o.Lease
	op.KeepLease = o.KeepLease
	op.TTL = o.TTL
	size := len(key) + len(value)
	if o.Conditional {
		size += 4 * len(key) // two comparisons, each with two bounds
	}
	return w.p.add(key, plainWrite{op, o.Conditional, o.IfRevision}, size, key)
}

// Delete adds a write that deletes key. It counts as written even if the key does not exist.
func (w *BulkWriter) Delete(key string) error {
	if key == "" {
		return w.p.refuse(key, errEmptyKey)
	}
	return w.p.add(key, plainWrite{op: DeleteOp(Key(key))}, 2*len(key), key)
}

// Flush sends the writes that the writer still holds, and waits until all writes are complete. Call
// it after the last write. You can go on using the writer afterwards.
func (w *BulkWriter) Flush() error { return w.p.flush() }

// Counts returns the progress so far. Any goroutine may call it at any time.
func (w *BulkWriter) Counts() BulkCounts { return w.p.progress() }

func bulkOptions(key string, opts []SetOption) (o SetOptions, err error) {
	o = setOptions(opts)
	switch {
	case key == "":
		return o, errEmptyKey
	case o.Prev != nil:
		return o, fmt.Errorf("%w: a bulk write does not support ReturnPrevTo", ErrInvalidArgument)
	}
	return o, o.Validate()
}

type plainWrite struct {
	op          Op
	conditional bool
	ifRevision  Revision
}

// commitPlain writes a batch. All conditions are those of the outer transaction, and its Else
// branch finds out which of them do not hold. A nested transaction for each write would save that
// second round, but if the store dropped its results, it would be impossible to tell what was
// written.
func commitPlain(ctx context.Context, s KV, writes []*queued[plainWrite]) error {
	for len(writes) > 0 {
		t := Txn{Then: make([]Op, 0, len(writes))}
		var conditional []*queued[plainWrite]
		for _, w := range writes {
			t.Then = append(t.Then, w.write.op)
			if w.write.conditional {
				c := RevisionIs(w.Key, w.write.ifRevision)
				t.If, t.Else = append(t.If, c), append(t.Else, TxnOp(Txn{If: []Compare{c}}))
				conditional = append(conditional, w)
			}
		}
		res, err := commitTxn(ctx, s, t)
		if err != nil || res.Succeeded {
			return err
		}
		if len(res.Results) == len(conditional) { // otherwise the results were dropped, so ask again
			for i, w := range conditional {
				w.skipped = res.Results[i].Txn != nil && !res.Results[i].Txn.Succeeded
			}
		}
		writes = slices.DeleteFunc(slices.Clone(writes), func(w *queued[plainWrite]) bool { return w.skipped })
	}
	return nil
}

// commitTxn runs t for a caller that can do without the results of its operations.
func commitTxn(ctx context.Context, s KV, t Txn) (TxnResult, error) {
	res, err := s.Txn(ctx, t)
	if errors.Is(err, ErrResultDropped) && res.Revision > 0 {
		return TxnResult{Succeeded: res.Succeeded, Revision: res.Revision}, nil
	}
	return res, err
}
