package replkv

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/verbs"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// write commits an operation and converts its status to an error.
func (db *DB) write(ctx context.Context, name string, op *command.Op) (command.OpResult, error) {
	if err := db.check(ctx); err != nil {
		return command.OpResult{}, db.wrap(name, OutcomeNotDone, err)
	}
	if err := cmp.Or(db.dir.Denies(condition.Grade.MayWrite), db.quota.Admit(op)); err != nil {
		db.counts.writeErrors.Add(1)
		return command.OpResult{}, db.wrap(name, OutcomeNotDone, err)
	}
	if err := db.needFormat(ctx, op.Needs()); err != nil {
		db.counts.writeErrors.Add(1)
		return command.OpResult{}, db.callError(ctx, name, OutcomeNotDone, err)
	}
	began := time.Now()
	a := db.writes.Do(ctx, db.limit(ctx), op)
	if a.Err == nil && a.Result.Status == command.OK {
		db.counts.writes.Add(1)
		db.counts.writeLatency.since(began)
	} else {
		db.counts.writeErrors.Add(1)
	}
	if fn := kv.WriteTrace(ctx); fn != nil {
		fn(writeTimes(began, a.Sent, time.Now()))
	}
	if a.Err != nil {
		return command.OpResult{}, db.callError(ctx, name, a.Outcome, a.Err)
	}
	return a.Result, db.statusError(name, &a.Result)
}

// writeTimes breaks down how long a write took. sent is zero if the write never left the queue.
func writeTimes(began, sent, ended time.Time) kv.WriteTimes {
	if sent.IsZero() {
		sent = ended
	}
	return kv.WriteTimes{Queued: sent.Sub(began), Commit: ended.Sub(sent)}
}

// statusError returns the error for the status of an operation, or nil if the operation was
// applied.
func (db *DB) statusError(name string, res *command.OpResult) error {
	switch res.Status {
	case command.OK:
		return nil
	case command.Exists:
		return db.wrap(name, OutcomeNotDone, fmt.Errorf("%w: the lease already exists", ErrConflict))
	case command.Compacted:
		return db.wrap(name, OutcomeNotDone, ErrCompacted)
	case command.Future:
		return db.wrap(name, OutcomeNotDone, ErrFutureRevision)
	case command.LeaseNotFound:
		return db.wrap(name, OutcomeNotDone, ErrLeaseNotFound)
	case command.Conflict:
		return db.wrap(name, OutcomeNotDone, ErrConflict)
	case command.NotInteger:
		return db.wrap(name, OutcomeNotDone, ErrNotInteger)
	case command.Overflow:
		return db.wrap(name, OutcomeNotDone, ErrOverflow)
	case command.NoRoom: // only for remote clients; this member's own writer queues the operation again
		return db.wrap(name, OutcomeNotDone, wireerr.ErrNoRoom)
	case command.Full:
		return db.wrap(name, OutcomeNotDone, fmt.Errorf("%w: there are %d leases, which is the limit", ErrOverloaded, store.MaxLeases))
	case command.TooLarge:
		return db.wrap(name, OutcomeNotDone, db.tooLarge(name))
	case command.Invalid:
		return db.wrap(name, OutcomeNotDone, ErrInvalidArgument)
	case command.DroppedReply:
		return db.wrap(name, OutcomeDone, fmt.Errorf("%w: applied at revision %d", ErrResultDropped, res.Revision))
	}
	return db.wrap(name, OutcomeUnknown, fmt.Errorf("unexpected status %d", res.Status))
}

// tooLarge returns the error for an operation that exceeds one of the state machine's limits.
func (db *DB) tooLarge(name string) error {
	err := fmt.Errorf("%w: the range exceeds %d keys or %d bytes", ErrTooLarge, db.cfg.MaxTxnOps, store.MaxRangeBytes)
	switch name {
	case "Set", "Add":
		format, keys, bytes := db.state.State().Format(), command.MaxLeaseKeys2, command.MaxLeaseKeyBytes2
		if format < command.Format2 {
			keys, bytes = store.MaxLeaseKeys, store.MaxLeaseKeyBytes
		}
		return fmt.Errorf("%w: the lease is full; the limit in format %d is %d keys or %d bytes of keys", ErrTooLarge, format, keys, bytes)
	case "Txn":
		err = store.ErrTxnTooLarge
	}
	if db.state.State().Format() < command.Format2 {
		err = fmt.Errorf("%w; until the cluster is upgraded to format 2, a range may also contain at most a million deleted keys that have not been compacted", err)
	}
	return err
}

// checkPut checks a key and a value before they are written.
func (db *DB) checkPut(key string, value []byte) error {
	if err := checkKeyBytes(key, db.cfg.MaxKeyBytes); err != nil {
		return err
	}
	if len(value) > db.cfg.MaxValueBytes {
		return fmt.Errorf("%w: the value is %d bytes long; the limit is %d bytes", ErrTooLarge, len(value), db.cfg.MaxValueBytes)
	}
	return nil
}

// Set stores value under key and returns the new revision. See KV.
func (db *DB) Set(ctx context.Context, key string, value []byte, opts ...SetOption) (Revision, error) {
	var o kv.SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	op, err := db.setOp(key, value, &o)
	if err != nil {
		return 0, db.wrap("Set", OutcomeNotDone, err)
	}
	res, err := deleteResult(db.write(ctx, "Set", &op))
	o.SetPrev(res.Prev)
	return res.Revision, err
}

func (db *DB) setOp(key string, value []byte, o *kv.SetOptions) (command.Op, error) {
	err := db.checkPut(key, value)
	if err == nil {
		err = o.Validate()
	}
	return command.Op{Kind: command.Set, Key: []byte(key), Value: value, Conditional: o.Conditional, IfRevision: uint64(o.IfRevision),
		Lease: uint64(o.Lease), KeepLease: o.KeepLease, TTL: command.Millis(o.TTL), ReturnPrev: o.Prev != nil}, err
}

// Delete deletes key. See KV.
func (db *DB) Delete(ctx context.Context, key string, opts ...DeleteOption) (DeleteResult, error) {
	var o kv.DeleteOptions
	for _, opt := range opts {
		opt.ApplyDelete(&o)
	}
	op, err := db.deleteOp(key, &o)
	if err != nil {
		return DeleteResult{}, db.wrap("Delete", OutcomeNotDone, err)
	}
	return deleteResult(db.write(ctx, "Delete", &op))
}

func (db *DB) deleteOp(key string, o *kv.DeleteOptions) (command.Op, error) {
	err := checkKey(key)
	if err == nil && o.IfRevision < 0 {
		err = fmt.Errorf("%w: revision %d is negative", ErrInvalidArgument, o.IfRevision)
	}
	return command.Op{Kind: command.Delete, Key: []byte(key), ReturnPrev: o.ReturnPrev, Conditional: o.Conditional, IfRevision: uint64(o.IfRevision)}, err
}

// DeleteRange deletes all keys in r at a single revision. If r contains more than Config.MaxTxnOps
// keys, it deletes nothing and returns ErrTooLarge. ClearRange has no such limit. See KV.
func (db *DB) DeleteRange(ctx context.Context, r Range, opts ...DeleteOption) (DeleteResult, error) {
	var o kv.DeleteOptions
	for _, opt := range opts {
		opt.ApplyDelete(&o)
	}
	op, err := db.deleteRangeOp(r, &o)
	if err != nil {
		return DeleteResult{}, db.wrap("DeleteRange", OutcomeNotDone, err)
	}
	return deleteResult(db.write(ctx, "DeleteRange", &op))
}

func (db *DB) deleteRangeOp(r Range, o *kv.DeleteOptions) (command.Op, error) {
	err := r.Validate()
	if err == nil {
		err = checkRange(r)
	}
	if err == nil && o.Conditional {
		err = fmt.Errorf("%w: DeleteRange does not support conditions", ErrInvalidArgument)
	}
	from, to, open := r.Bounds()
	return command.Op{Kind: command.DeleteRange, Key: []byte(from), To: []byte(to), Open: open, ReturnPrev: o.ReturnPrev,
		MaxKeys: uint64(db.cfg.MaxTxnOps)}, err
}

func deleteResult(res command.OpResult, err error) (DeleteResult, error) {
	out := DeleteResult{Deleted: int64(res.Deleted), Revision: Revision(res.Revision)}
	for _, p := range res.Prev {
		out.Prev = append(out.Prev, Item{Key: string(p.Key), Value: append([]byte{}, p.Value...), CreateRevision: Revision(p.Create),
			ModRevision: Revision(p.Mod), Version: int64(p.Version), Lease: LeaseID(p.Lease)})
	}
	if err != nil && OutcomeOf(err) != OutcomeDone {
		return DeleteResult{}, err
	}
	return out, err
}

// ClearRange deletes all keys in r, however many there are, in several transactions. Keys written
// while it runs may survive. If it fails, the result says what has been deleted so far, and you can
// call ClearRange again.
func (db *DB) ClearRange(ctx context.Context, r Range) (DeleteResult, error) {
	return verbs.ClearRange(ctx, db, r, db.cfg.MaxTxnOps)
}

// maxBatchBytes limits the size of the batches that this member encodes. It leaves room for the
// largest single operation.
func (c *Config) maxBatchBytes() int {
	return max(consensus.MaxEntryBytes, c.MaxKeyBytes+c.MaxValueBytes+batchOverhead)
}

// mostBatchBytes limits the size of a batch from another member. That member's Config may allow
// more than this member's, because members are reconfigured one at a time.
const mostBatchBytes = mostKeyBytes + mostValueBytes + batchOverhead

// batchOverhead is the size of a batch with one operation, without its key and value.
const batchOverhead = command.MaxBatchHeader + 64

// openSession opens the session in which this member writes. It retries until it succeeds or the
// store stops.
//
// The command also identifies this member's directory, so that the cluster can detect old copies of
// it. Each new session has a higher ordinal, because the state machine refuses sessions that are
// older than the newest one.
func (db *DB) openSession(ctx context.Context) (id command.SessionID, err error) {
	for ; ctx.Err() == nil; wait.Retry(ctx, nil) {
		if !db.group.Joined() {
			continue
		}
		// A new single store raises its format first, so that no entry follows its first write by chance.
		// If that fails, the write does not need it.
		if db.cfg.Addr == "" && db.group.Founding() {
			db.group.Upgrade(ctx, true)
		}
		c, err := db.dir.Identity.Announce()
		if err != nil {
			db.fatal(err)
			return id, err
		}
		rand.Read(id[:])
		res, _, err := db.node.Commit(ctx, command.Alone(&command.Op{Kind: command.OpenSession, Session: id, Member: []byte(db.cfg.ID),
			Ordinal: db.sessions.Add(1), Incarnation: c.Incarnation, Since: c.Since, Starts: c.Starts}))
		if err != nil {
			continue
		}
		err = openingError(db.cfg.ID, res)
		if db.failing.Report("could not open a session for writes", err); err == nil {
			return id, nil
		}
		db.group.RefuseIf(err)
		wait.Pause(ctx, nil, db.cfg.ElectionTimeout)
	}
	return id, context.Cause(ctx)
}

// openingError returns why a session was not opened, or nil if it was.
func openingError(id string, res *command.BatchResult) error {
	if len(res.Ops) != 1 {
		return fmt.Errorf("%w: opening a session returned %d results, want 1", ErrCorrupt, len(res.Ops))
	}
	switch res.Ops[0].Status {
	case command.OK:
		return nil
	case command.RemovedMember:
		return fmt.Errorf("%w: %s; to add it again, start it with an empty directory and let it join", ErrRemoved, id)
	case command.OtherIdentity:
		return fmt.Errorf("%w: the cluster has a record of a newer or different directory for %s: this one is a copy, or was restored from a backup", ErrStaleIdentity, id)
	}
	return fmt.Errorf("the session was refused with status %d", res.Ops[0].Status)
}

var _ Adder = (*DB)(nil)

// Add adds delta to the number stored under key, and returns the sum. A key that does not exist
// counts as 0. The options TTL and WithLease apply only if Add creates the key. See [kv.Adder].
func (db *DB) Add(ctx context.Context, key string, delta int64, opts ...SetOption) (int64, error) {
	var o kv.SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	op, err := db.addOp(key, delta, &o)
	if err != nil {
		return 0, db.wrap("Add", OutcomeNotDone, err)
	}
	res, err := db.write(ctx, "Add", &op)
	return res.Sum(), err
}

func (db *DB) addOp(key string, delta int64, o *kv.SetOptions) (command.Op, error) {
	return command.Op{Kind: command.Add, Key: []byte(key), Delta: delta, Lease: uint64(o.Lease), TTL: command.Millis(o.TTL)},
		cmp.Or(db.checkPut(key, nil), o.ValidateAdd())
}

// Compact deletes the history before revision rev. From then on, reads at earlier revisions return
// a *CompactedError on all members. Compact returns ErrCompacted if that history is already gone,
// and ErrFutureRevision if rev does not exist yet. The store also compacts automatically; see
// Config.HistoryAge.
func (db *DB) Compact(ctx context.Context, rev Revision) error {
	if rev < 1 {
		return db.wrap("Compact", OutcomeNotDone, fmt.Errorf("%w: revision %d is not positive", ErrInvalidArgument, rev))
	}
	_, err := db.write(ctx, "Compact", &command.Op{Kind: command.Compact, Revision: uint64(rev)})
	return db.compacted(ctx, rev, err)
}

// compacted logs a compaction that succeeded, or adds the revisions to its error.
func (db *DB) compacted(ctx context.Context, rev Revision, err error) error {
	if err == nil {
		db.log.Info("history compacted", "revision", rev, "by", caller(ctx))
	}
	if errors.Is(err, ErrCompacted) {
		// If this member has not applied the earlier compaction yet, its state contains a lower revision.
		err = db.wrap("Compact", OutcomeNotDone, &CompactedError{Revision: rev, Compacted: max(rev, db.state.State().Compacted)})
	}
	return err
}
