package consensus

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/hidden"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/leasetable"
	"github.com/replkv/replkv/kv"
)

// This file counts the time without a leader against keys with a TTL. That downtime lasts from the
// newest command of an earlier leader until now, and gap.go measures it. A new leader adds it to the
// running time (see package clock) with the entry that also replaces the old leader's wall clock, so
// a crash can neither lose the downtime nor count it twice.
//
// The running time also counts against the granted leases that are running. So the same entry sets
// their remaining times again. If they are too many for one entry, earlier entries pause the
// others, and later entries set their times. Those earlier entries repeat the old wall clock, and
// have no tenure. A crash in between leaves these leases with their full TTL, which is safe.
//
// A paused lease is left alone, because the log does not know its last keep-alive.

// renewalsPerEntry is how many leases one entry renews.
const renewalsPerEntry = 1024

// countDowntime must succeed before this member proposes any other command in its term. Otherwise
// that command would replace the old wall clock, or create a lease against which the downtime must
// not count.
//
// It first applies all earlier entries, behind raft's barrier. That is no command, so it leaves the
// wall clock alone.
func (n *Node) countDowntime() error {
	term := n.Raft().CurrentTerm()
	if n.counted.Load() == term {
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

// LeasesSettled reports whether the times of the leases are final for this member's term as the leader.
func (n *Node) LeasesSettled(term uint64) bool { return n.counted.Load() == term }

func (n *Node) proposeDowntime(term uint64) error {
	st := n.cfg.State.State()
	old := *hidden.Of(&st)
	if !n.Leads(term) {
		return raft.ErrNotLeader
	}
	if st.CommandTerm == term && old.Led > 0 { // an earlier attempt has counted it
		return nil
	}
	n.termStart.Store(&termStart{term, time.Now()}) // so that the time of a key in the term's first entry runs

	if !n.cfg.Leases.AnyOwn() {
		return nil
	}
	since, counts := n.gap.began(st)
	if !counts || time.Since(since) < time.Millisecond {
		return nil
	}
	granted := runningGrants(n.cfg.Leases)
	first := min(len(granted), renewalsPerEntry)
	// After a restore, the first command must raise the revision, whichever entry that is.
	pausing := command.Envelope{TimeMillis: old.Proposed, FirstRevision: n.envelope().FirstRevision}
	for some := range slices.Chunk(granted[first:], renewalsPerEntry) {
		if err := n.renew(pausing, term, some, func(l leasetable.Lease) time.Duration { return l.TTL }); err != nil {
			return err
		}
	}
	left := func(l leasetable.Lease) time.Duration { return old.Left(l.Remaining, l.Since) }
	n.termStart.Store(&termStart{term, since})
	err := n.renew(n.envelope(), term, granted[:first], left)
	for some := range slices.Chunk(granted[first:], renewalsPerEntry) {
		if err == nil {
			err = n.renew(n.envelope(), term, some, left)
		}
	}
	return err
}

// runningGrants returns the granted leases whose time runs in the log.
func runningGrants(table *leasetable.Table) (granted []leasetable.Lease) {
	table.Lock() // nothing is applied meanwhile
	defer table.Unlock()
	for l := range table.Walk(new(table.Start()), table.Len()) {
		if l.Runs() && !l.Own {
			granted = append(granted, l)
		}
	}
	return granted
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
