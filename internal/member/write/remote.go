package write

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file handles the sessions of remote clients. A client can retry a batch through any member
// as often as necessary, and the batch is applied only once (Ongaro's thesis, section 6.3). The
// state machine ends a session after it has been idle for an hour, or earlier if another client
// needs one.

// OpenSession opens a session for a remote client. It never proposes the same ID twice. Otherwise,
// a late copy of the command could revive an evicted session, and old copies of its batches would
// be accepted again.
func (w *Writer) OpenSession(ctx context.Context) (id session.RemoteID, err error) {
	if err := w.cfg.Calls.Check(ctx); err != nil {
		return id, w.cfg.Calls.Wrap("OpenSession", kv.OutcomeNotDone, err)
	}
	ctx, cancel := w.cfg.Calls.Deadline(ctx)
	defer cancel()
	if w.cfg.Group.AwaitVoters(ctx) != nil {
		return id, w.cfg.Calls.Failed(ctx, "OpenSession", kv.OutcomeNotDone, w.cfg.Node.Ended(ctx, ctx))
	}
	var res *command.BatchResult
	_, err = w.cfg.Node.AtLeader(ctx, func(ctx context.Context, l consensus.Leader) (err error) {
		rand.Read(id[:])
		res, err = w.cfg.Node.Send(ctx, l, command.Alone(&command.Op{Kind: command.OpenSession, Session: command.SessionID(id)}))
		return err
	}, func(err error) bool { return errors.Is(err, kv.ErrOverloaded) })
	if err != nil && !errors.Is(err, kv.ErrOverloaded) {
		err = w.cfg.Node.Ended(ctx, ctx)
	}
	switch {
	case err != nil:
	case len(res.Ops) == 1 && res.Ops[0].Status == command.OK:
		return id, nil
	case len(res.Ops) == 1 && res.Ops[0].Status == command.Full:
		w.Counts.Overloaded.Add(1)
		err = fmt.Errorf("%w: all %d sessions for remote clients are in use; try again later", kv.ErrOverloaded, store.MaxSessions)
	default:
		err = fmt.Errorf("%w: unexpected result %v", kv.ErrCorrupt, res)
	}
	return id, w.cfg.Calls.Failed(ctx, "OpenSession", kv.OutcomeNotDone, err)
}

// Write commits a batch from a remote client's session.
func (w *Writer) Write(ctx context.Context, b *session.RemoteBatch) ([]session.RemoteResult, error) {
	if err := w.cfg.Calls.Check(ctx); err != nil {
		return nil, w.cfg.Calls.Wrap("Write", kv.OutcomeNotDone, err)
	}
	raw := w.encode(ctx, b)
	if len(raw) > w.cfg.Limits.BatchBytes() {
		return nil, w.cfg.Calls.Wrap("Write", kv.OutcomeNotDone, fmt.Errorf("%w: the batch is %d bytes long; the limit is %d bytes", kv.ErrTooLarge, len(raw), w.cfg.Limits.BatchBytes()))
	}
	if err := w.admit(int64(len(raw))); err != nil {
		return nil, w.cfg.Calls.Wrap("Write", kv.OutcomeNotDone, err)
	}
	defer w.remoteBytes.Add(-int64(len(raw)))
	ctx, cancel := w.cfg.Calls.Deadline(ctx)
	defer cancel()
	began := time.Now()
	res, maybe, err := w.cfg.Node.Commit(ctx, raw)
	if err == nil && len(res.Ops) != len(b.Writes) {
		// A different batch has already been applied under this sequence number, so the client has
		// violated the protocol.
		err, maybe = fmt.Errorf("%w: a different batch %d was already applied in this session, with %d operations", kv.ErrInvalidArgument, b.Seq, len(res.Ops)), false
	}
	if err != nil {
		if errors.Is(err, session.ErrLost) {
			err = kv.ErrSessionNotFound
		}
		outcome := kv.OutcomeNotDone
		if maybe {
			outcome = kv.OutcomeUnknown
		}
		w.Counts.Failed.Add(uint64(len(b.Writes)))
		return nil, w.cfg.Calls.Failed(ctx, "Write", outcome, err)
	}
	return w.written(ctx, b, res, began), nil
}

// admit limits the total size of the batches in progress from remote clients, on followers as well
// as on the leader.
func (w *Writer) admit(n int64) error {
	if sum := w.remoteBytes.Add(n); sum > n && sum > w.cfg.RemoteBytes {
		w.remoteBytes.Add(-n)
		w.Counts.Overloaded.Add(1)
		return fmt.Errorf("%w: %d bytes of client writes are in progress; the limit is %d bytes", kv.ErrOverloaded, sum-n, w.cfg.RemoteBytes)
	}
	return nil
}

// encode encodes a batch. An operation that this member refuses is replaced with an invalid one, so
// that apply refuses it too. The batch is proposed anyway: if another member has already accepted
// it, the client receives the original result.
func (w *Writer) encode(ctx context.Context, b *session.RemoteBatch) []byte {
	var tooLow error // remembered, so that a batch waits for the format only once
	raw := command.AppendBatchHeader(nil, command.SessionID(b.Session), b.Seq, b.LowWater, len(b.Writes))
	for i := range b.Writes {
		x := &b.Writes[i]
		var op command.Op
		err := x.Refused
		switch {
		case err != nil:
		case x.Op == "Set":
			op, err = w.cfg.Limits.Set(x.Key, x.Value, &x.Set)
		case x.Op == "Add":
			op, err = w.cfg.Limits.Add(x.Key, x.Delta, &x.Set)
		case x.Op == "Delete":
			op, err = w.cfg.Limits.Delete(x.Key, &x.Delete)
		case x.Op == "Txn":
			op, err = w.cfg.Limits.Txn(&x.Txn)
		case x.Op == "Grant":
			op = Grant(x.Lease, x.TTL)
		case x.Op == "Revoke":
			op = command.Op{Kind: command.Revoke, Lease: uint64(x.Lease)}
		case x.Op == "Compact":
			op = command.Op{Kind: command.Compact, Revision: uint64(x.Revision)}
		default:
			op, err = w.cfg.Limits.DeleteRange(x.Range, &x.Delete)
		}
		if err == nil {
			err = w.cfg.Quota.Admit(&op)
		}
		if err == nil && op.Needs() > w.cfg.Group.Format() {
			if tooLow == nil {
				tooLow = w.NeedFormat(ctx, op.Needs())
			}
			err = tooLow
		}
		if err != nil {
			x.Refused, op = err, command.Op{Kind: command.Delete}
		}
		raw = command.AppendOp(raw, &op)
	}
	return raw
}

func (w *Writer) written(ctx context.Context, b *session.RemoteBatch, res *command.BatchResult, began time.Time) []session.RemoteResult {
	out := make([]session.RemoteResult, len(res.Ops))
	for i := range res.Ops {
		x, r := &b.Writes[i], &res.Ops[i]
		if r.Status == command.OK {
			w.Counts.Done.Add(1)
			w.Counts.Latency.Since(began)
		} else {
			w.Counts.Failed.Add(1)
		}
		if r.Status == command.Invalid && x.Refused != nil {
			out[i].Err = w.cfg.Calls.Wrap(x.Op, kv.OutcomeNotDone, x.Refused)
			continue
		}
		if r.Status == command.Invalid && writeGrows(x) {
			// This member considers the operation valid. Most likely, another member refused it earlier
			// because of the quota.
			out[i].Err = w.cfg.Calls.Wrap(x.Op, kv.OutcomeNotDone, fmt.Errorf("%w, or the write exceeded another limit on the member that first received the batch", kv.ErrQuota))
			continue
		}
		err := w.statusError(x.Op, r)
		if x.Op == "Compact" {
			out[i].Err = w.Compacted(ctx, x.Revision, err)
			continue
		}
		if x.Op == "Txn" {
			out[i].Txn, out[i].Err = TxnResult(*r, err)
			out[i].Revision = out[i].Txn.Revision
			continue
		}
		if x.Op == "Add" {
			if out[i].Err = err; err == nil {
				out[i].Sum, out[i].Revision = r.Sum(), kv.Revision(r.Revision)
			}
			continue
		}
		out[i].DeleteResult, out[i].Err = DeleteResult(*r, err)
	}
	return out
}

// writeGrows reports whether an operation that has not been encoded yet makes the state grow.
func writeGrows(x *session.RemoteWrite) bool {
	return x.Op == "Set" || x.Op == "Add" || x.Op == "Grant" || x.Op == "Txn" && (&command.Op{Kind: command.Txn, Txn: &x.Txn}).Grows()
}
