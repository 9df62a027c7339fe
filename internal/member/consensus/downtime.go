package consensus

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/codec/clock"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/leasetable"
	"github.com/replkv/replkv/kv"
)

// This file implements replkv.Config.WallClockTTL. The downtime is the time from the newest command
// of an earlier leader, by that leader's wall clock, until now. A new leader adds it to the running
// time (see package clock) with the entry that also replaces that wall clock, so a crash can
// neither lose the downtime nor count it twice.
//
// The running time also counts against the granted leases that are running. So the same entry sets
// their remaining times again. If they are too many for one entry, earlier entries pause the
// others, and later entries set their times. Those earlier entries repeat the old wall clock. A
// crash in between leaves these leases with their full TTL, which is safe.
//
// A paused lease is left alone, because the log does not know its last keep-alive.

// renewalsPerEntry is how many leases one entry renews.
const renewalsPerEntry = 1024

// mostDowntime, about 70 years in milliseconds, keeps a wrong clock from using up the running time.
const mostDowntime = clock.MaxMillis / 4

// maxSkew is by how many milliseconds the leaders' wall clocks may differ before one of them counts
// as wrong.
const maxSkew = 10_000

// downtime returns the time since the newest command, or 0 if that is unknown. replicated is the
// highest wall clock of any command.
func downtime(c clock.State, replicated uint64, now time.Time) time.Duration {
	from := c.Proposed
	if from < replicated {
		// The last leader's clock was behind, and this member's may be the one that is ahead.
		// Counting from replicated would then count the last leader's term twice.
		from += maxSkew
	}
	millis := uint64(max(0, now.UnixMilli()))
	if whyUncounted(c, replicated, now) != "" || millis <= from {
		return 0
	}
	return time.Duration(min(millis-from, mostDowntime)) * time.Millisecond
}

// whyUncounted returns the reason why no downtime may be counted, or "".
func whyUncounted(c clock.State, replicated uint64, now time.Time) string {
	switch {
	case c.Restored:
		return "the store was restored by hand, or from a chosen timeline, and the age of a backup does not count"
	case c == clock.State{}:
		return "the data was written below format 4, which does not record when the store has stopped"
	case c.Proposed == 0 || c.Proposed+maxSkew < replicated: // for example, it has started in 1970
		return "the last leader's clock was behind that of an earlier entry; check the members' clocks"
	case now.UnixMilli()+maxSkew < int64(c.Proposed):
		return "this member's clock is behind the last leader's; check the members' clocks"
	}
	return ""
}

// countDowntime must succeed before this member proposes any other command in its term. Otherwise
// that command would replace the old wall clock, or create a lease against which the downtime must
// not count.
//
// It first applies all earlier entries, behind raft's barrier. That is no command, so it leaves the
// wall clock alone.
func (n *Node) countDowntime() error {
	term := n.Raft().CurrentTerm()
	if n.cfg.WallClockLeases == nil || n.counted.Load() == term {
		return nil
	}
	n.counting.Lock()
	defer n.counting.Unlock()
	if n.counted.Load() == term {
		return nil
	}
	err := n.await(n.Raft().Barrier(EnqueueTimeout)) // applies the earlier leaders' entries, but is no command
	if err == nil {
		err = n.proposeDowntime(term)
	}
	if err != nil {
		n.entries.watchTransfer(err)
		return notDone(fmt.Errorf("%w: %w", kv.ErrNoLeader, err))
	}
	n.counted.Store(term)
	return nil
}

func (n *Node) proposeDowntime(term uint64) error {
	st := n.cfg.State.State()
	old := *hidden.Of(&st)
	if !n.Leads(term) {
		return raft.ErrNotLeader
	}
	if old.Restored && n.cfg.Revived != nil && n.cfg.Revived(st) { // for a store without a disk, that is an ordinary restart
		old.Restored = false
	}
	if st.CommandTerm == term && old.Led > 0 { // an earlier attempt has counted it
		return nil
	}
	n.termStart.Store(&termStart{term, time.Now()}) // so that the time of a key in the term's first entry runs

	if why := whyUncounted(old, st.TimeMillis, n.cfg.Now()); why != "" && st.Revision > 1 { // a new store has had no downtime
		n.cfg.Logger.Warn("the downtime does not count against keys with a TTL", "reason", why, "latest_entry_time", time.UnixMilli(int64(st.TimeMillis)).UTC())
	}
	if downtime(old, st.TimeMillis, n.cfg.Now()) == 0 {
		return nil
	}
	granted, anyOwn := runningLeases(n.cfg.WallClockLeases)
	if !anyOwn {
		return nil
	}
	first := min(len(granted), renewalsPerEntry)
	// After a restore, the first command must raise the revision, whichever entry that is.
	pausing := command.Envelope{TimeMillis: old.Proposed, FirstRevision: n.envelope().FirstRevision}
	for some := range slices.Chunk(granted[first:], renewalsPerEntry) {
		if err := n.renew(pausing, term, some, func(l leasetable.Lease) time.Duration { return l.TTL }); err != nil {
			return err
		}
	}
	left := func(l leasetable.Lease) time.Duration { return old.Left(l.Remaining, l.Since) }
	n.termStart.Store(&termStart{term, time.Now().Add(-downtime(old, st.TimeMillis, n.cfg.Now()))})
	err := n.renew(n.envelope(), term, granted[:first], left)
	for some := range slices.Chunk(granted[first:], renewalsPerEntry) {
		if err == nil {
			err = n.renew(n.envelope(), term, some, left)
		}
	}
	return err
}

// runningLeases returns the granted leases whose time runs in the log, and whether that of any key
// with a TTL does.
func runningLeases(table *leasetable.Table) (granted []leasetable.Lease, anyOwn bool) {
	table.Lock() // nothing is applied meanwhile
	defer table.Unlock()
	for l := range table.Walk(new(table.Start()), table.Len()) {
		if l.Runs() && l.Own {
			anyOwn = true
		} else if l.Runs() {
			granted = append(granted, l)
		}
	}
	return granted, anyOwn || table.OnDisk.Load() > 0
}

// renew commits an entry that sets the remaining time of leases.
func (n *Node) renew(env command.Envelope, term uint64, leases []leasetable.Lease, remaining func(leasetable.Lease) time.Duration) error {
	raw := command.AppendBatchHeader(nil, command.NoSession, 0, 0, len(leases))
	for _, l := range leases {
		raw = command.AppendOp(raw, &command.Op{Kind: command.Renew, Lease: uint64(l.ID), Term: term, Generation: l.Generation, TTL: command.Millis(remaining(l))})
	}
	env.Batches = [][]byte{raw}
	return n.await(n.Raft().Apply(command.AppendEnvelope(nil, env), EnqueueTimeout))
}

func (n *Node) await(future raft.Future) error {
	n.endWithRaft(future)
	return future.Error()
}
