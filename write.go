package replkv

import (
	"context"
	"fmt"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/kv"
)

func setOptions(opts []SetOption) kv.SetOptions {
	if len(opts) == 0 {
		return kv.SetOptions{} // avoids an allocation
	}
	var o kv.SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	return o
}

// Set stores a copy of value under key, and returns the new revision. When it returns nil, the write is on the disks of
// a majority. [IfRevision] and [IfAbsent] make it conditional, and [ReturnPrevTo] returns the replaced item. [TTL] and
// [WithLease] let the key expire. A Set without one of them or [KeepLease] makes the key permanent.
//
// It returns ErrConflict if a condition does not hold, ErrLeaseNotFound if the lease has ended, ErrInvalidArgument if
// the key is empty, ErrTooLarge above Config.MaxKeyBytes or Config.MaxValueBytes, and ErrQuota if the store is full.
// After a timeout or the loss of a leader, the write may still take effect. [OutcomeOf] tells these cases apart.
func (db *DB) Set(ctx context.Context, key string, value []byte, opts ...SetOption) (Revision, error) {
	o := setOptions(opts)
	op, err := db.cfg.writeLimits().Set(key, value, &o)
	if err != nil {
		return 0, db.calls.Wrap("Set", OutcomeNotDone, err)
	}
	res, err := write.DeleteResult(db.writer.Do(ctx, "Set", &op))
	o.SetPrev(res.Prev)
	return res.Revision, err
}

// Delete deletes key. A missing key is no error: DeleteResult.Deleted is then 0, and the revision stays the same.
// [IfRevision] makes the deletion conditional, and [ReturnPrev] returns the deleted item in DeleteResult.Prev. Delete
// also works while the store is full.
//
// It returns ErrConflict if the condition does not hold, and ErrInvalidArgument if the key is empty. After a timeout or
// the loss of a leader, the deletion may still take effect. [OutcomeOf] tells these cases apart.
func (db *DB) Delete(ctx context.Context, key string, opts ...DeleteOption) (DeleteResult, error) {
	var o kv.DeleteOptions
	for _, opt := range opts {
		opt.ApplyDelete(&o)
	}
	op, err := db.cfg.writeLimits().Delete(key, &o)
	if err != nil {
		return DeleteResult{}, db.calls.Wrap("Delete", OutcomeNotDone, err)
	}
	return write.DeleteResult(db.writer.Do(ctx, "Delete", &op))
}

// DeleteRange deletes all keys in r at a single revision, and returns their number in DeleteResult.Deleted. [ReturnPrev]
// also returns the items. If they are too large for that, they are deleted, and the error is ErrResultDropped.
//
// If r contains more than Config.MaxTxnOps keys, it deletes nothing and returns ErrTooLarge. [DB.ClearRange] has no such
// limit. It returns ErrInvalidArgument for a condition, and if r ends before it begins. It can also fail like
// [DB.Delete].
func (db *DB) DeleteRange(ctx context.Context, r Range, opts ...DeleteOption) (DeleteResult, error) {
	var o kv.DeleteOptions
	for _, opt := range opts {
		opt.ApplyDelete(&o)
	}
	op, err := db.cfg.writeLimits().DeleteRange(r, &o)
	if err != nil {
		return DeleteResult{}, db.calls.Wrap("DeleteRange", OutcomeNotDone, err)
	}
	return write.DeleteResult(db.writer.Do(ctx, "DeleteRange", &op))
}

// ClearRange deletes all keys in r, however many there are, in several transactions. If it returns nil, r has been
// empty at one instant during the call. [kv.ClearRange] describes the one exception. If it fails, the result says what
// has been deleted so far, and you can call ClearRange again.
func (db *DB) ClearRange(ctx context.Context, r Range) (DeleteResult, error) {
	return kv.ClearRange(ctx, db, r)
}

var _ Adder = (*DB)(nil)

// Add adds delta to the number stored under key, and returns the sum. A key that does not exist
// counts as 0. The options TTL and WithLease apply only if Add creates the key. See [kv.Adder].
func (db *DB) Add(ctx context.Context, key string, delta int64, opts ...SetOption) (int64, error) {
	o := setOptions(opts)
	op, err := db.cfg.writeLimits().Add(key, delta, &o)
	if err != nil {
		return 0, db.calls.Wrap("Add", OutcomeNotDone, err)
	}
	res, err := db.writer.Do(ctx, "Add", &op)
	return res.Sum(), err
}

// Compact deletes the history before revision rev. From then on, reads at earlier revisions return
// a *CompactedError on all members. Compact returns ErrCompacted if that history is already gone,
// and ErrFutureRevision if rev does not exist yet. The store also compacts automatically; see
// Config.HistoryAge.
func (db *DB) Compact(ctx context.Context, rev Revision) error {
	if rev < 1 {
		return db.calls.Wrap("Compact", OutcomeNotDone, fmt.Errorf("%w: revision %d is not positive", ErrInvalidArgument, rev))
	}
	_, err := db.writer.Do(ctx, "Compact", &command.Op{Kind: command.Compact, Revision: uint64(rev)})
	return db.writer.Compacted(ctx, rev, err)
}
