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
func (g *Group) manages() bool { return g.cfg.Voters > 0 && g.hasLineage() }

// Wanted returns how many voters this member keeps as the leader, or 0.
func (g *Group) Wanted() int {
	if !g.manages() {
		return 0
	}
	return g.cfg.Voters
}

// defaultReplaceAfter can be short, because a replaced member joins again by itself, and keeps its
// data.
const defaultReplaceAfter = 30 * time.Second

// replaceAfter returns Config.ReplaceAfter, or its default with Config.Voters.
func (c *Config) replaceAfter() time.Duration {
	return cmp.Or(c.ReplaceAfter, max(defaultReplaceAfter, timeouts.Gone.Of(c.ElectionTimeout)))
}

// rows returns what this member, as the leader, knows about the members in table.
func (g *Group) rows(table kv.Membership) autopilot.Table {
	out := make(autopilot.Table, len(table.Members))
	now := time.Now()
	manages := g.manages()
	for i, m := range table.Members {
		known, _ := g.cfg.Dir.State.Member(m.ID)
		r := &out[i]
		*r = autopilot.Row{ID: m.ID, Voter: !m.Nonvoter, Spare: m.Nonvoter && known.Spare, ToBeVoter: known.Promote, Replaces: known.Replaces}
		if m.ID == g.cfg.ID {
			r.Self = true
			r.Healthy = true
			r.Zone = g.cfg.Zone
			r.Stopping = g.standing.get().Stopping
			continue
		}
		p := g.peers.Get(m.ID)
		r.Zone = p.Condition.Zone
		r.Healthy = p.Condition.Grade.MayBePromoted()
		r.Stopping = p.Stopping
		r.Failing = p.Err != nil
		r.DiskFull = p.Full
		r.Registered = g.knownStart(m.ID)
		r.Unproven = p.Matched == 0
		r.Expected = g.expects(*r)
		r.Unready = g.members.lacks(m.ID)
		r.Behind = !p.KeepsUp(now, g.patience())
		r.Gone = p.Silent(now, g.allows(timeouts.Gone))
		r.Silent = r.Gone && p.Silent(now, g.cfg.ReplaceAfter)
		if manages {
			r.Silent = r.Gone && p.Unreached(now, g.settings.ReplaceAfter)
			r.Lagging = !r.Gone && p.Lags(now, g.settings.ReplaceAfter+timeouts.Steady.Of(g.cfg.Busy.Allowance()))
		}
	}
	return out
}

// CrowdedZone returns the result of autopilot.CrowdedZone on a leader that keeps Config.Voters.
func (g *Group) CrowdedZone() string {
	table, err := g.Table()
	if err != nil || !g.manages() {
		return ""
	}
	return autopilot.CrowdedZone(g.rows(table))
}

// markSpare records that a non-voter is a spare, and which voter it is about to replace, if any.
func (m *members) markSpare(ctx context.Context, id, replaces string) error {
	a := m.g.cfg.Node.Submit(ctx, command.Alone(&command.Op{Kind: command.Spare, Member: []byte(id), Replaces: []byte(replaces)}))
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
