// Package compactor decides when to compact the history, by its age or its length, and when to
// truncate the log, by its size.
//
// Log entries contain the proposer's wall clock time, which may be wrong. The compactor trusts that
// time only within bounds set by its own monotonic clock.
// Otherwise a clock that is briefly a year ahead would stop compaction for a year.
package compactor

import (
	"cmp"
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Config is what Run needs.
type Config struct {
	// These are replkv.Config's HistoryAge, HistoryRevisions and CompactionInterval.
	Age       time.Duration
	Revisions int64
	Interval  time.Duration
	// KeepsEvents reports whether the events of the newest aged revision must stay. It may be nil.
	KeepsEvents func() bool

	Now     func() time.Time // the clock for log entries
	Stored  store.State      // the state as Open has found it
	State   State
	Node    Node
	Failing *failing.Board
}

// State is the history. *store.Store implements it.
type State interface {
	State() store.State
	RevisionAt(timeMillis uint64) (kv.Revision, error)
}

// Node proposes compactions. *consensus.Node implements it.
type Node interface {
	Leading() bool
	WaitApplied(ctx, limit context.Context, index uint64) error
	Submit(ctx context.Context, batch []byte) consensus.Answer
}

type compactor struct {
	cfg Config

	// seen holds samples of the applied revision, oldest first. It covers slightly more than
	// Age.
	seen []seenRevision
}

type seenRevision struct {
	at       time.Time // from the monotonic clock
	revision kv.Revision
}

// seenSlices is the number of samples taken per Age.
const seenSlices = 32

// see records the newest applied revision.
func (h *compactor) see(now time.Time, rev kv.Revision) {
	age := h.cfg.Age
	if n := len(h.seen); n == 0 || now.Sub(h.seen[n-1].at) >= age/seenSlices {
		h.seen = append(h.seen, seenRevision{now, rev})
	}
	for len(h.seen) > 1 && now.Sub(h.seen[1].at) >= age {
		h.seen = h.seen[1:]
	}
}

// aged returns the newest revision that is older than Age, or 0 if there is none.
func (h *compactor) aged(now time.Time) (kv.Revision, error) {
	age := h.cfg.Age
	// According to the monotonic clock, all revisions up to old are older than Age, and all
	// revisions after young are newer.
	old, young := kv.Revision(0), h.seen[0].revision
	if now.Sub(h.seen[0].at) >= age {
		old = h.seen[0].revision
		if len(h.seen) > 1 {
			young = h.seen[1].revision
		}
	}
	rev, err := h.cfg.State.RevisionAt(unixMillis(h.cfg.Now().Add(-age)))
	return min(max(rev, old), young), err
}

// unixMillis converts a time to the format used in log entries. Times before 1970 become 0.
func unixMillis(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) }

// Run compacts while this member is the leader, until ctx is done. It checks often enough, unless
// Interval is set, that history is kept at most 10% longer than configured.
func Run(ctx context.Context, cfg Config) {
	h := &compactor{cfg: cfg}
	age, revisions := h.cfg.Age, h.cfg.Revisions
	if age < 0 && revisions == 0 {
		return
	}
	every := 10 * time.Second
	if age > 0 {
		every = min(every, age/10)
	}
	tick := time.NewTicker(cmp.Or(h.cfg.Interval, every))
	defer tick.Stop()
	if err := h.catchUp(ctx, cmp.Or(h.cfg.Interval, every)); ctx.Err() == nil {
		h.cfg.Failing.Report(notCompacted, err)
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := h.look(ctx); ctx.Err() == nil {
			h.cfg.Failing.Report(notCompacted, err)
		}
	}
}

const notCompacted = "could not compact history"

// catchUp compacts what was due when the stored state was written, if this member becomes the
// leader within a time. Otherwise a program that ends before the first look would never compact.
// The rest waits for that look, so watches that were nearly up to date can resume after a long
// downtime.
func (h *compactor) catchUp(ctx context.Context, within time.Duration) (err error) {
	stored, target := &h.cfg.Stored, kv.Revision(0)
	if age := uint64(h.cfg.Age.Milliseconds()); h.cfg.Age > 0 {
		if then := min(stored.TimeMillis, unixMillis(h.cfg.Now())); then > age {
			target, err = h.cfg.State.RevisionAt(then - age)
			target = min(target, stored.Revision) - 1 // KeepsEvents may not have been set yet
		}
	}
	target = max(target, h.tooMany(stored))
	limit, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for st := h.cfg.State.State(); err == nil && target > st.Compacted; st = h.cfg.State.State() {
		if h.cfg.Node.Leading() {
			return h.compact(ctx, target)
		}
		if h.cfg.Node.WaitApplied(ctx, limit, st.Index+1) != nil {
			break
		}
	}
	return err
}

// tooMany returns the revision up to which st has more history than Revisions, if that is worth a
// log entry, or 0.
func (h *compactor) tooMany(st *store.State) kv.Revision {
	if n := kv.Revision(h.cfg.Revisions); n > 0 && st.Revision-n >= st.Compacted+max(1, n/10) {
		return st.Revision - n
	}
	return 0
}

// look compacts the history if there is enough of it to justify a log entry.
func (h *compactor) look(ctx context.Context) error {
	st, now := h.cfg.State.State(), time.Now()
	if h.cfg.Age > 0 {
		h.see(now, st.Revision)
	}
	if !h.cfg.Node.Leading() {
		return nil
	}
	target := kv.Revision(0)
	if h.cfg.Age > 0 {
		var err error
		if target, err = h.aged(now); err != nil {
			return err
		}
		if h.cfg.KeepsEvents != nil && h.cfg.KeepsEvents() {
			target--
		}
	}
	if target = max(target, h.tooMany(&st)); target <= st.Compacted {
		return nil
	}
	return h.compact(ctx, target)
}

func (h *compactor) compact(ctx context.Context, target kv.Revision) error {
	// The result does not matter, because the next call to look reads the state again.
	a := h.cfg.Node.Submit(ctx, command.Alone(&command.Op{Kind: command.Compact, Revision: uint64(target)}))
	if consensus.LostLeadership(a.Err) {
		return nil // the next leader will compact
	}
	return a.Err
}
