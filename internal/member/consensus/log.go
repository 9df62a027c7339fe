package consensus

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// watchedLog is the log that raft uses. It times writes, so that a stalled disk is noticed before
// the write deadline. It also remembers the last entry of an installed snapshot.
type watchedLog struct {
	*raftlog.Guard
	node *Node
	// began is when the write in progress started, or nil if there is none. raft writes one batch at a
	// time. This is a time.Time because it needs the monotonic clock: the wall clock may be changed
	// during the write.
	began atomic.Pointer[time.Time]
	// base is the last entry covered by the state that was opened or installed. It is committed, so no
	// leader can have a different entry at that index.
	base atomic.Pointer[raft.Log]
	// stored is the position of the entry that was stored last, or nil.
	stored atomic.Pointer[position]

	stalled time.Duration // of the slow write that has been reported, or 0; only used by reportStall
}

// rebase records that the log now continues from st.
func (l *watchedLog) rebase(st store.State) {
	l.base.Store(&raft.Log{Index: st.Index, Term: st.Term, Type: raft.LogNoop, Extensions: placeholderMark})
}

// placeholderMark distinguishes base from the real entry, whose content it lacks.
var placeholderMark = []byte("placeholder")

func isPlaceholder(l *raft.Log) bool { return bytes.Equal(l.Extensions, placeholderMark) }

// GetLog returns base if the log does not contain that entry. raft v1.7.3 empties the log when it
// installs a snapshot, and then knows the snapshot's last entry only until another entry arrives.
// If that entry was sent ahead of the leader's regular append, raft would refuse the append,
// because it continues from the snapshot. The leader would then go back through its log one entry
// at a time, and finally send the snapshot again. Ongaro's thesis (section 5.1) keeps the
// snapshot's index and term for this comparison.
//
// Invariant: this placeholder never reaches another member. A leader does not get it, and so sends a snapshot
// if the real entry is damaged or deleted. Replication can outlast the leadership, so watchedTransport also
// refuses to send it.
func (l *watchedLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.Guard.GetLog(index, entry)
	if base := l.base.Load(); errors.Is(err, raft.ErrLogNotFound) && base.Index == index && index > 1 && !l.leads() {
		*entry = *base
		return nil
	}
	return err
}

func (l *watchedLog) leads() bool {
	r := l.node.Raft()
	return r != nil && r.State() == raft.Leader
}

// last returns the newest entry of the log, or base if that is newer.
func (l *watchedLog) last() (raft.Log, error) {
	entry := *l.base.Load()
	index, err := l.LastIndex()
	if err == nil && index > entry.Index {
		err = l.GetLog(index, &entry)
	}
	return entry, err
}

// position identifies an entry.
type position struct{ Term, Index uint64 }

func (l *watchedLog) noteStored(entry *raft.Log) { l.stored.Store(&position{entry.Term, entry.Index}) }

// end is like last, but needs no disk. It may miss a deletion, so no vote may depend on it.
func (l *watchedLog) end() position {
	base := l.base.Load()
	if stored := l.stored.Load(); stored != nil && stored.Index > base.Index {
		return *stored
	}
	return position{base.Term, base.Index}
}

func (l *watchedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l *watchedLog) StoreLogs(entries []*raft.Log) error {
	began := time.Now()
	l.began.Store(&began)
	defer l.began.Store(nil) // also runs if the guard ends raft's goroutine
	// This runs on raft's main goroutine, which is the only one that changes raft's state. If this
	// member is the leader now, it must have created these entries itself.
	if r := l.node.Raft(); r != nil && r.State() == raft.Leader && r.CurrentTerm() == entries[0].Term {
		l.node.cfg.Peers.SendAhead(r.CommitIndex(), entries)
		busy.Yield() // otherwise, the goroutines that send them may have to wait for the sync below
	}
	l.node.gap.appending(entries)
	err := l.Guard.StoreLogs(entries)
	if err == nil {
		l.noteStored(entries[len(entries)-1])
	}
	l.node.delays.stored(time.Since(began))
	l.node.observer.Stored(began)
	return err
}

// pending returns how long the write in progress has taken so far, or 0 if there is none.
func (l *watchedLog) pending() time.Duration {
	if began := l.began.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// reportStall reports when a write has become slow, and when it has finished. One goroutine must call it regularly.
func (l *watchedLog) reportStall() {
	switch p, limit := l.pending(), l.node.timeout(); {
	case p > limit && l.stalled == 0:
		l.stalled = p
		l.node.cfg.Logger.Warn("slow write to the raft log", "so far", p)
		l.node.observer.Stalled(p, false)
	case p > limit, l.stalled > 0 && p > l.stalled: // the limit may have grown during the write
		l.stalled = p
	case l.stalled > 0:
		l.node.cfg.Logger.Info("slow write to the raft log has finished", "took at least", l.stalled)
		l.node.observer.Stalled(l.stalled, true)
		l.stalled = 0
	}
}
