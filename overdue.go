package replkv

import (
	"cmp"
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/call"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// This file makes calls wait until a new leader has deleted the keys whose TTL had ended when its
// term began. Reads do that in await. Writes do it before each attempt to commit, when they are
// already admitted, so that MaxInFlightBytes limits them and Shutdown waits for them.

// commitOwn commits a batch of this member's session.
func (db *DB) commitOwn(ctx context.Context, raw []byte) (res *command.BatchResult, maybe bool, err error) {
	res, maybe, err = db.node.CommitDraft(ctx, command.Draft{Head: raw}, db.awaitOverdue)
	return res, maybe, db.whileClearing(err)
}

// commitRemote commits a client's batch. Its first wait ends in time to tell the client the cause.
func (db *DB) commitRemote(ctx context.Context, batch command.Draft) (res *command.BatchResult, maybe bool, err error) {
	if db.writesWait() {
		if err := db.awaitExpiry(ctx); err != nil {
			return nil, false, err
		}
	}
	return db.node.CommitDraft(ctx, batch, db.awaitOverdue)
}

func (db *DB) writesWait() bool { return db.leases.MayWriteOverdue() && db.mayAwaitExpiry() }

func (db *DB) awaitOverdue(ctx context.Context) error {
	if !db.writesWait() {
		return nil
	}
	return db.leases.AwaitOverdue(ctx)
}

// writeEnded returns why a write has left this member's session early.
func (db *DB) writeEnded(ctx, limit context.Context) error {
	return db.whileClearing(db.node.Ended(ctx, limit))
}

// whileClearing adds the wait for overdue keys to the error of a call, if that wait still lasts.
func (db *DB) whileClearing(err error) error {
	if err != nil && db.ctx.Err() == nil && db.leases.MayWriteOverdue() && db.clearing() > 0 {
		return &call.Waited{While: health.Clearing, Err: err}
	}
	return err
}

// awaitExpiry waits until the leader has deleted the keys whose time had ended when its term began.
func (db *DB) awaitExpiry(ctx context.Context) error {
	ctx, cancel := db.calls.Deadline(ctx)
	defer cancel()
	ctx, stop := db.answerInTime(ctx)
	defer stop()
	err := db.leases.AwaitOverdue(ctx)
	if err == nil {
		return nil
	}
	return db.whileClearing(cmp.Or(db.node.Ended(ctx, db.ctx), err))
}

// answerInTime ends a remote call's wait for expired keys just before its deadline. The client
// gives up at that deadline by itself, and would not learn the cause.
func (db *DB) answerInTime(ctx context.Context) (_ context.Context, stop func()) {
	if !hint.IsRemote(ctx) {
		return ctx, func() {}
	}
	deadline, _ := ctx.Deadline()
	left := time.Until(deadline)
	left -= min(left/10, timeouts.AnswerEarly.Of(db.cfg.ElectionTimeout))
	ctx, cancel := context.WithCancelCause(ctx)
	early := time.AfterFunc(left, func() {
		if db.clearing() > 0 {
			cancel(context.DeadlineExceeded)
		}
	})
	return ctx, func() {
		early.Stop()
		cancel(nil)
	}
}

// mayAwaitExpiry is false while keys cannot expire: in a damaged store, and below format 5.
func (db *DB) mayAwaitExpiry() bool {
	return db.dir.Denies(condition.Grade.MayApply) == nil && db.cfg.servedFormat() >= command.Format5
}

// clearing returns for how long awaitExpiry has had to wait under this leader, as far as this member knows.
func (db *DB) clearing() time.Duration {
	if !db.mayAwaitExpiry() {
		return 0
	}
	if _, _, self := db.node.Leader(); self {
		return db.leases.Clearing()
	}
	report := db.node.LeaderReport()
	if report.Err != nil {
		return 0
	}
	return time.Duration(report.Condition.ClearingMs) * time.Millisecond
}
