package consensus

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/leasetable"
)

// This file counts the time without a leader against keys with a TTL. That downtime lasts from the
// newest command of an earlier leader until now, and gap.go measures it. A new leader adds it to the
// running time (see package command) with the entry that also replaces the old leader's wall clock, so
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
	if err := n.proposeDowntime(term); err != nil {
		n.entries.watchTransfer(err)
		return notDone(fmt.Errorf("%w: %w", kv.ErrNoLeader, err))
	}
	n.counted.Store(term)
	return nil
}

// LeasesSettled reports whether the times of the leases are final for this member's term as the leader.
func (n *Node) LeasesSettled(term uint64) bool { return n.counted.Load() == term }

// awaitEarlierTTLs waits until this leader has applied the commands in its log, if any key has a TTL
// or gets one from them. raft commits those commands with the no-op that begins the term. Without
// such keys, the downtime does not matter, and a failover pays nothing.
func (n *Node) awaitEarlierTTLs(leadership context.Context) error {
	applied := n.cfg.State.State().Index
	anyTTL := n.cfg.Leases.AnyOwn()
	var newest uint64
	for index := n.Raft().LastIndex(); index > applied && (newest == 0 || !anyTTL); index-- {
		var entry raft.Log
		if err := n.log.GetLog(index, &entry); err != nil {
			return err
		}
		if entry.Type == raft.LogCommand {
			newest = max(newest, index)
			anyTTL = anyTTL || command.SetsTTL(entry.Data)
		}
	}
	if anyTTL && n.WaitApplied(leadership, n.cfg.Ctx, newest) != nil {
		return raft.ErrNotLeader
	}
	return nil
}

func (n *Node) proposeDowntime(term uint64) error {
	leadership := n.Leadership()
	if n.Leads(term) && n.cfg.Dir.Require(condition.Grade.MayApply) == nil {
		if err := n.awaitEarlierTTLs(leadership); err != nil {
			return err
		}
	}
	st := n.cfg.State.State()
	old := st.Clock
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
	if !counts || time.Since(since) < time.Millisecond { // the running time has no smaller unit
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
	future := n.Raft().Apply(command.AppendEnvelope(nil, env), EnqueueTimeout)
	n.endWithRaft(future)
	return future.Error()
}
