package membership

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
)

// This file tells autopilot.NextChange what the leader knows, and has the changes that only that
// asks for.

// manages reports whether this member, as the leader, changes the members by itself. Without a
// lineage it could take an old disk for a member of the present history.
func (mgr *Manager) manages() bool { return mgr.cfg.Voters > 0 && mgr.hasLineage() }

// Wanted returns how many voters this member keeps as the leader, or 0.
func (mgr *Manager) Wanted() int {
	if !mgr.manages() {
		return 0
	}
	return mgr.cfg.Voters
}

// defaultReplaceAfter can be short, because a replaced member joins again by itself, and keeps its
// data.
const defaultReplaceAfter = 30 * time.Second

// replaceAfter returns Config.ReplaceAfter, or its default with Config.Voters.
func (c *Config) replaceAfter() time.Duration {
	return cmp.Or(c.ReplaceAfter, max(defaultReplaceAfter, timeouts.Gone.Of(c.ElectionTimeout)))
}

// rows returns what this member, as the leader, knows about the members in table.
func (mgr *Manager) rows(table kv.Membership) autopilot.Table {
	out := make(autopilot.Table, len(table.Members))
	now := time.Now()
	manages := mgr.manages()
	for i, m := range table.Members {
		known, _ := mgr.cfg.Dir.State.Member(m.ID)
		r := &out[i]
		*r = autopilot.Row{ID: m.ID, Voter: !m.Nonvoter, Spare: m.Nonvoter && known.Spare, ToBeVoter: known.Promote, Replaces: known.Replaces}
		if m.ID == mgr.cfg.ID {
			r.Self = true
			r.Healthy = true
			r.Zone = mgr.cfg.Zone
			r.Stopping = mgr.standing.get().Stopping
			continue
		}
		p := mgr.peers.Get(m.ID)
		r.Zone = p.Condition.Zone
		r.Healthy = p.Condition.Grade.MayBePromoted()
		r.Stopping = p.Stopping
		r.Failing = p.Err != nil
		r.DiskFull = p.Full
		r.Registered = mgr.knownStart(m.ID)
		r.Unproven = p.Matched == 0
		r.Expected = mgr.expects(*r)
		r.Unready = mgr.members.lacks(m.ID)
		r.Behind = !p.KeepsUp(now, mgr.timeout())
		r.Gone = p.Silent(now, mgr.allows(timeouts.Gone))
		r.Silent = r.Gone && p.Silent(now, mgr.cfg.ReplaceAfter)
		if manages {
			r.Silent = r.Gone && p.Unreached(now, mgr.settings.ReplaceAfter)
			r.Lagging = !r.Gone && p.Lags(now, mgr.settings.ReplaceAfter+timeouts.Steady.Of(mgr.cfg.Busy.Allowance()))
		}
	}
	return out
}

// CrowdedZone returns the result of autopilot.CrowdedZone on a leader that keeps Config.Voters.
func (mgr *Manager) CrowdedZone() string {
	table, err := mgr.Table()
	if err != nil || !mgr.manages() {
		return ""
	}
	return autopilot.CrowdedZone(mgr.rows(table))
}

// markSpare records that a non-voter is a spare, and which voter it is about to replace, if any.
func (m *members) markSpare(ctx context.Context, id, replaces string) error {
	a := m.mgr.cfg.Node.Submit(ctx, command.Alone(&command.Op{Kind: command.Spare, Member: []byte(id), Replaces: []byte(replaces)}))
	if a.Err == nil && a.Result.Ops[0].Status != command.OK {
		return m.not(fmt.Errorf("%w: %s cannot be a spare", kv.ErrConflict, id))
	}
	return a.Err
}

// demote turns another voter into a spare.
func (m *members) demote(ctx context.Context, table kv.Membership, id string) (kv.Membership, error) {
	if err := m.keepsQuorum(ctx, table, "", id); err != nil {
		return table, err
	}
	if err := m.markSpare(ctx, id, ""); err != nil {
		return table, err
	}
	return m.propose(ctx, func(r *raft.Raft) raft.IndexFuture {
		return r.DemoteVoter(raft.ServerID(id), table.Index, consensus.EnqueueTimeout)
	})
}
