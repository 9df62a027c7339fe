package replkv

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file finds the line in which a remote client's Update waits for its turn. That is the leader's
// line. If each member had its own, the leader's clients would win every time.

// awaitTurn implements service.AwaitTurn. It uses this member's line if the leader cannot be asked.
func (db *DB) awaitTurn(ctx context.Context, req kvimpl.TurnRequest) Revision {
	ctx, cancel := db.whileLinesLast(ctx)
	defer cancel()
	if id, addr, self := db.node.Leader(); id != "" && !self {
		rev, err := db.trans.ForwardTurn(ctx, id, addr, &peerpb.TurnRequest{
			Key:   []byte(req.Key),
			RunNs: int64(req.Run),
			Lost:  int64(req.Lost),
		})
		if err == nil {
			return Revision(rev)
		}
	}
	return db.lines.Await(ctx, req)
}

// awaitForwardedTurn serves a follower's awaitTurn.
func (db *DB) awaitForwardedTurn(ctx context.Context, req *peerpb.TurnRequest) Revision {
	ctx, cancel := db.whileLinesLast(ctx)
	defer cancel()
	return db.lines.Await(ctx, kvimpl.TurnRequest{
		Key:  string(req.GetKey()),
		Run:  time.Duration(req.GetRunNs()),
		Lost: Revision(req.GetLost()),
	})
}

// whileLinesLast returns a context that also ends when the leader changes, or this member begins to
// shut down. The waiting Updates then run, and ask again if they keep losing.
func (db *DB) whileLinesLast(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stopElection := context.AfterFunc(db.node.Leadership(), cancel)
	stopShutdown := context.AfterFunc(db.clients().polls, cancel)
	return ctx, func() {
		stopElection()
		stopShutdown()
		cancel()
	}
}

// txnApplied tells both kinds of lines of a transaction, so that the next Update in each can run.
func (db *DB) txnApplied(txn *Txn, succeeded bool, member string, rev Revision) {
	run := db.lines.Applied(txn, succeeded, rev)
	db.turns.Applied(txn, succeeded, member, member == db.cfg.ID, run)
}
