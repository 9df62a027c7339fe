package replkv

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/quota"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/store"
)

// This file handles the sessions of remote clients. A client can retry a batch through any member
// as often as necessary, and the batch is applied only once (Ongaro's thesis, section 6.3). The
// state machine ends a session after it has been idle for an hour, or earlier if another client
// needs one.

// OpenSession opens a session for a remote client. It never proposes the same ID twice. Otherwise,
// a late copy of the command could revive an evicted session, and old copies of its batches would
// be accepted again.
func (b serviceBackend) OpenSession(ctx context.Context) (id session.RemoteID, err error) {
	db := b.DB
	if err := db.check(ctx); err != nil {
		return id, db.wrap("OpenSession", OutcomeNotDone, err)
	}
	ctx, cancel := db.deadline(ctx)
	defer cancel()
	var res *command.BatchResult
	_, err = db.node.AtLeader(ctx, func(ctx context.Context, l consensus.Leader) (err error) {
		rand.Read(id[:])
		res, err = db.node.Send(ctx, l, command.Alone(&command.Op{Kind: command.OpenSession, Session: command.SessionID(id)}))
		return err
	}, func(err error) bool { return errors.Is(err, ErrOverloaded) })
	if err != nil && !errors.Is(err, ErrOverloaded) {
		err = db.node.Ended(ctx, ctx)
	}
	switch {
	case err != nil:
	case len(res.Ops) == 1 && res.Ops[0].Status == command.OK:
		return id, nil
	case len(res.Ops) == 1 && res.Ops[0].Status == command.Full:
		db.counts.overloaded.Add(1)
		err = fmt.Errorf("%w: all %d sessions for remote clients are in use; try again later", ErrOverloaded, store.MaxSessions)
	default:
		err = fmt.Errorf("%w: unexpected result %v", ErrCorrupt, res)
	}
	return id, db.callError(ctx, "OpenSession", OutcomeNotDone, err)
}

// Write commits a batch from a remote client's session.
func (b serviceBackend) Write(ctx context.Context, w *session.RemoteBatch) ([]session.RemoteResult, error) {
	db := b.DB
	if err := db.check(ctx); err != nil {
		return nil, db.wrap("Write", OutcomeNotDone, err)
	}
	raw := db.encode(ctx, w)
	if len(raw) > db.cfg.maxBatchBytes() {
		return nil, db.wrap("Write", OutcomeNotDone, fmt.Errorf("%w: the batch is %d bytes long; the limit is %d bytes", ErrTooLarge, len(raw), db.cfg.maxBatchBytes()))
	}
	if err := b.admit(int64(len(raw))); err != nil {
		return nil, db.wrap("Write", OutcomeNotDone, err)
	}
	defer db.remoteBytes.Add(-int64(len(raw)))
	ctx, cancel := db.deadline(ctx)
	defer cancel()
	began := time.Now()
	res, maybe, err := db.node.Commit(ctx, raw)
	if err == nil && len(res.Ops) != len(w.Writes) {
		// A different batch has already been applied under this sequence number, so the client has
		// violated the protocol.
		err, maybe = fmt.Errorf("%w: a different batch %d was already applied in this session, with %d operations", ErrInvalidArgument, w.Seq, len(res.Ops)), false
	}
	if err != nil {
		if errors.Is(err, session.ErrLost) {
			err = ErrSessionNotFound
		}
		outcome := OutcomeNotDone
		if maybe {
			outcome = OutcomeUnknown
		}
		db.counts.writeErrors.Add(uint64(len(w.Writes)))
		return nil, db.callError(ctx, "Write", outcome, err)
	}
	return db.written(ctx, w, res, began), nil
}

// admit limits the total size of the batches in progress from remote clients, on followers as well
// as on the leader.
func (b serviceBackend) admit(n int64) error {
	if sum := b.remoteBytes.Add(n); sum > n && sum > b.cfg.MaxInFlightBytes {
		b.remoteBytes.Add(-n)
		b.counts.overloaded.Add(1)
		return fmt.Errorf("%w: %d bytes of client writes are in progress; the limit is %d bytes", ErrOverloaded, sum-n, b.cfg.MaxInFlightBytes)
	}
	return nil
}

// encode encodes a batch. An operation that this member refuses is replaced with an invalid one, so
// that apply refuses it too. The batch is proposed anyway: if another member has already accepted
// it, the client receives the original result.
func (db *DB) encode(ctx context.Context, b *session.RemoteBatch) []byte {
	var tooLow error // remembered, so that a batch waits for the format only once
	raw := command.AppendBatchHeader(nil, command.SessionID(b.Session), b.Seq, b.LowWater, len(b.Writes))
	for i := range b.Writes {
		w := &b.Writes[i]
		var op command.Op
		err := w.Refused
		switch {
		case err != nil:
		case w.Op == "Set":
			op, err = db.setOp(w.Key, w.Value, &w.Set)
		case w.Op == "Add":
			op, err = db.addOp(w.Key, w.Delta, &w.Set)
		case w.Op == "Delete":
			op, err = db.deleteOp(w.Key, &w.Delete)
		case w.Op == "Txn":
			op, err = db.txnOp(&w.Txn)
		case w.Op == "Grant":
			op = grantOp(w.Lease, w.TTL)
		case w.Op == "Revoke":
			op = command.Op{Kind: command.Revoke, Lease: uint64(w.Lease)}
		case w.Op == "Compact":
			op = command.Op{Kind: command.Compact, Revision: uint64(w.Revision)}
		default:
			op, err = db.deleteRangeOp(w.Range, &w.Delete)
		}
		if err == nil {
			err = db.quota.Admit(&op)
		}
		if err == nil && op.Needs() > db.group.Format() {
			if tooLow == nil {
				tooLow = db.needFormat(ctx, op.Needs())
			}
			err = tooLow
		}
		if err != nil {
			w.Refused, op = err, command.Op{Kind: command.Delete}
		}
		raw = command.AppendOp(raw, &op)
	}
	return raw
}

func (db *DB) written(ctx context.Context, b *session.RemoteBatch, res *command.BatchResult, began time.Time) []session.RemoteResult {
	out := make([]session.RemoteResult, len(res.Ops))
	for i := range res.Ops {
		w, r := &b.Writes[i], &res.Ops[i]
		if r.Status == command.OK {
			db.counts.writes.Add(1)
			db.counts.writeLatency.since(began)
		} else {
			db.counts.writeErrors.Add(1)
		}
		if r.Status == command.Invalid && w.Refused != nil {
			out[i].Err = db.wrap(w.Op, OutcomeNotDone, w.Refused)
			continue
		}
		if r.Status == command.Invalid && writeGrows(w) {
			// This member considers the operation valid. Most likely, another member refused it earlier
			// because of the quota.
			out[i].Err = db.wrap(w.Op, OutcomeNotDone, fmt.Errorf("%w, or the write exceeded another limit on the member that first received the batch", ErrQuota))
			continue
		}
		err := db.statusError(w.Op, r)
		if w.Op == "Compact" {
			out[i].Err = db.compacted(ctx, w.Revision, err)
			continue
		}
		if w.Op == "Txn" {
			out[i].Txn, out[i].Err = txnResult(*r, err)
			out[i].Revision = out[i].Txn.Revision
			continue
		}
		if w.Op == "Add" {
			if out[i].Err = err; err == nil {
				out[i].Sum, out[i].Revision = r.Sum(), Revision(r.Revision)
			}
			continue
		}
		out[i].DeleteResult, out[i].Err = deleteResult(*r, err)
	}
	return out
}

// writeGrows reports whether an operation that has not been encoded yet makes the state grow.
func writeGrows(w *session.RemoteWrite) bool {
	return w.Op == "Set" || w.Op == "Add" || w.Op == "Grant" || w.Op == "Txn" && quota.Puts(&w.Txn)
}

// ReadMany implements service.Backend.
func (b serviceBackend) ReadMany(ctx context.Context, keys []string, fn func(Item, error) bool) error {
	return b.readMany(ctx, keys, fn)
}
