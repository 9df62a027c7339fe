package consensus

import (
	"bytes"
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store"
)

// This file stops a member whose leader lacks committed entries. Raft rules that out, unless a
// majority has lost data without noticing, for example because their disks were rolled back. raft
// would let that leader overwrite the log, and the member would continue on a state that no other
// member has.
//
// Only a leader of the member's current term, or of a later one, must have all entries that the
// member knows to be committed. So each check reads what is committed before it reads the term.

// diverged stops the member, and returns the reason.
func (n *Node) diverged(format string, args ...any) error {
	n.divergence.Do(func() {
		n.divergedErr = n.cfg.Dir.RecordDiverged(fmt.Sprintf(format, args...))
		n.cfg.Fatal(n.divergedErr)
	})
	return n.divergedErr
}

// Diverged stops the member because of evidence from elsewhere, and returns the reason.
func (n *Node) Diverged(evidence error) error { return n.diverged("%v", evidence) }

// CheckAppend returns an error, and stops the member, if an append contradicts a committed entry.
// It also returns an error if the member has no space for the append. It may shorten req; see
// skipTrimmed.
func (n *Node) CheckAppend(ctx context.Context, req *raft.AppendEntriesRequest) error {
	if err := n.spaceForAppend(req); err != nil {
		return err
	}
	if err := n.checkLeaderLog(ctx, req.Term, req.PrevLogEntry, req.PrevLogTerm, req.Entries); err != nil {
		return err
	}
	skipTrimmed(req, n.trimmed.Load())
	return nil
}

// CheckSnapshot is like CheckAppend, for the last entry of a snapshot.
func (n *Node) CheckSnapshot(ctx context.Context, req *raft.InstallSnapshotRequest) error {
	if err := n.spaceForSnapshot(req); err != nil {
		return err
	}
	return n.checkLeaderLog(ctx, req.Term, 0, 0, []*raft.Log{{Index: req.LastLogIndex, Term: req.LastLogTerm, Type: raft.LogNoop}})
}

// checkLeaderLog checks consecutive entries from the log of the leader of term, and the index and
// term of the entry before them. It reads the log only if the leader repeats committed entries.
func (n *Node) checkLeaderLog(ctx context.Context, term, prevIndex, prevTerm uint64, entries []*raft.Log) error {
	r := n.Raft()
	if r == nil || (prevIndex == 0 && len(entries) == 0) {
		return nil
	}
	st, committed := n.cfg.State.State(), r.CommitIndex()
	if term < max(r.CurrentTerm(), st.Term) {
		return nil
	}
	if err := n.checkTerm(&st, prevIndex, prevTerm); err != nil {
		return err
	}
	for _, l := range entries {
		if err := n.checkTerm(&st, l.Index, l.Term); err != nil {
			return err
		}
	}
	if len(entries) == 0 || entries[0].Index > max(committed, st.Index) {
		return nil
	}
	result := make(chan error, 1)
	index := st.Index
	indexTerm := st.Term
	n.cfg.Go(func() { result <- n.compareEntries(entries, n.knownCommitted(committed, index, indexTerm)) }) // a failed log ends the goroutine
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-n.cfg.Ctx.Done():
		return context.Cause(n.cfg.Ctx)
	}
}

// checkTerm checks an entry of the leader against the last applied one. Terms never decrease along
// a log.
func (n *Node) checkTerm(st *store.State, index, term uint64) error {
	if index > 0 && ((index <= st.Index && term > st.Term) || (index >= st.Index && term < st.Term)) {
		return n.diverged("the leader's entry %d has term %d, but this member has applied entry %d of term %d", index, term, st.Index, st.Term)
	}
	return nil
}

// knownCommitted returns the index up to which the entries in the log are committed. That is raft's
// commit index, or the state's index if the log contains that entry. While a snapshot is installed,
// the log may conflict with the state.
func (n *Node) knownCommitted(commitIndex, applied, appliedTerm uint64) uint64 {
	var l raft.Log
	if applied > commitIndex && n.cfg.Log.GetLog(applied, &l) == nil && l.Term == appliedTerm {
		return applied
	}
	return commitIndex
}

// compareEntries compares the leader's entries with the log, up to the index committed. It also
// compares commands, because members that have forgotten a term can use it again.
func (n *Node) compareEntries(entries []*raft.Log, committed uint64) error {
	var own raft.Log
	for _, l := range entries {
		if l.Index > committed || n.cfg.Log.GetLog(l.Index, &own) != nil {
			continue
		}
		if own.Term != l.Term || (own.Type == raft.LogCommand && l.Type == raft.LogCommand && !bytes.Equal(own.Data, l.Data)) {
			return n.diverged("the leader's entry %d of term %d differs from this member's committed entry of term %d", l.Index, l.Term, own.Term)
		}
	}
	return nil
}

// checkReadIndex checks a leader's commit index against the state from before the request. A leader
// answers only once it has committed an entry of its own term.
func (n *Node) checkReadIndex(before *store.State, index, term uint64) error {
	if index < before.Index || (index == before.Index && term != before.Term) {
		return n.diverged("the leader has committed up to entry %d of term %d, but this member has applied entry %d of term %d", index, term, before.Index, before.Term)
	}
	return nil
}

// DeleteRange refuses to remove committed entries from the end of the log. They may have been
// committed after CheckAppend. A range that includes the first entry is a truncation, or follows
// the installation of a snapshot.
func (l *watchedLog) DeleteRange(low, high uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	if n := l.node; first > 0 && low > first && n.Raft() != nil {
		st := n.cfg.State.State()
		if committed := n.knownCommitted(n.Raft().CommitIndex(), st.Index, st.Term); low <= committed {
			return n.diverged("the leader replaces the entries from %d on, but they are committed up to %d", low, committed)
		}
	}
	return l.Guard.DeleteRange(low, high)
}
