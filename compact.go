package replkv

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/codec/command"
)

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
