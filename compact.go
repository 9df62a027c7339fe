package replkv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/store"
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

// compactor compacts the history according to Config.HistoryAge and HistoryRevisions while this
// member is the leader.
//
// Log entries contain the proposer's wall clock time, which may be wrong. compactor trusts that
// time only within bounds set by its own monotonic clock.
type compactor struct {
	failing *failing.Board
	cfg     *Config
	state   *store.Store
	node    *consensus.Node
	ctx     context.Context // done when the store stops

	// seen holds samples of the applied revision, oldest first. It covers slightly more than
	// HistoryAge.
	seen []seenRevision
}

type seenRevision struct {
	at       time.Time // from the monotonic clock
	revision Revision
}

// seenSlices is the number of samples taken per HistoryAge.
const seenSlices = 32

// see records the newest applied revision.
func (h *compactor) see(now time.Time, rev Revision) {
	age := h.cfg.HistoryAge
	if n := len(h.seen); n == 0 || now.Sub(h.seen[n-1].at) >= age/seenSlices {
		h.seen = append(h.seen, seenRevision{now, rev})
	}
	for len(h.seen) > 1 && now.Sub(h.seen[1].at) >= age {
		h.seen = h.seen[1:]
	}
}

// aged returns the newest revision that is older than HistoryAge, or 0 if there is none.
func (h *compactor) aged(now time.Time) (Revision, error) {
	age := h.cfg.HistoryAge
	// According to the monotonic clock, all revisions up to old are older than HistoryAge, and all
	// revisions after young are newer.
	old, young := Revision(0), h.seen[0].revision
	if now.Sub(h.seen[0].at) >= age {
		old = h.seen[0].revision
		if len(h.seen) > 1 {
			young = h.seen[1].revision
		}
	}
	rev, err := h.state.RevisionAt(unixMillis(h.cfg.edges.Now().Add(-age)))
	return min(max(rev, old), young), err
}

// unixMillis converts a time to the format used in log entries. Times before 1970 become 0.
func unixMillis(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) }

// run checks often enough, unless CompactionInterval is set, that history is kept at most 10% longer than configured.
func (h *compactor) run() {
	age, revisions := h.cfg.HistoryAge, h.cfg.HistoryRevisions
	if age < 0 && revisions == 0 {
		return
	}
	every := 10 * time.Second
	if age > 0 {
		every = min(every, age/10)
	}
	tick := time.NewTicker(cmp.Or(h.cfg.CompactionInterval, every))
	defer tick.Stop()
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-tick.C:
		}
		if err := h.look(); h.ctx.Err() == nil {
			h.failing.Report("could not compact history", err)
		}
	}
}

// look compacts the history if there is enough of it to justify a log entry.
func (h *compactor) look() error {
	st, now := h.state.State(), time.Now()
	if h.cfg.HistoryAge > 0 {
		h.see(now, st.Revision)
	}
	if !h.node.Leading() {
		return nil
	}
	target := Revision(0)
	if h.cfg.HistoryAge > 0 {
		var err error
		if target, err = h.aged(now); err != nil {
			return err
		}
	}
	if n := Revision(h.cfg.HistoryRevisions); n > 0 && st.Revision-n >= st.Compacted+max(1, n/10) {
		target = max(target, st.Revision-n)
	}
	if target <= st.Compacted {
		return nil
	}
	// The result does not matter, because the next call to look reads the state again.
	a := h.node.Submit(h.ctx, command.Alone(&command.Op{Kind: command.Compact, Revision: uint64(target)}))
	if errors.Is(a.Err, raft.ErrNotLeader) || errors.Is(a.Err, raft.ErrLeadershipLost) || errors.Is(a.Err, raft.ErrLeadershipTransferInProgress) {
		return nil // the next leader will compact
	}
	return a.Err
}
