package membership

import (
	"cmp"
	"context"
	"crypto/rand"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
)

// This file gives each history its own name, the lineage. The cluster's ID cannot serve, because a
// cluster that is founded again has the same one.
//
// The lineage is committed through the log, so that existing clusters get one. A restore only
// clears it, because several members may restore the same backup, and must end with equal states.

// Lineage returns the name of this member's history, or zero if it has none.
func (g *Group) Lineage() [16]byte {
	return cmp.Or(g.cfg.Dir.Identity.Lineage(), g.cfg.Dir.State.State().Lineage())
}

// hasLineage reports whether the applied state has a lineage.
func (g *Group) hasLineage() bool { return g.cfg.Dir.State.State().Lineage() != [16]byte{} }

// lacksLineage reports whether the leader has yet to commit one. The founders of a promise (see
// autopilot/bootstrap.go) know it before the format has been raised.
func (g *Group) lacksLineage() bool {
	return !g.hasLineage() && (g.Format() >= command.Format3 || g.Lineage() != [16]byte{})
}

// recordLineage copies the state's lineage to the identity, which outlasts a damaged state.
func (g *Group) recordLineage() error {
	if id := g.cfg.Dir.Identity; id.Lineage() != g.Lineage() {
		return id.SetLineage(g.Lineage())
	}
	return nil
}

// nameByItself commits a lineage whenever this member leads a cluster that lacks one.
func (g *Group) nameByItself() {
	for !g.hasLineage() && g.cfg.Ctx.Err() == nil {
		leadership := g.cfg.Node.Leadership()
		if _, _, self := g.cfg.Node.Leader(); self && g.members.nameAsLeader(g.cfg.Ctx) != nil {
			wait.Pause(g.cfg.Ctx, leadership.Done(), g.takes(timeouts.Round))
			continue
		}
		<-leadership.Done() // whoever raises the format also names the history
	}
}

func (m *members) nameAsLeader(ctx context.Context) error {
	return m.exclusively(ctx, func(table kv.Membership) error { return m.name(ctx, table) })
}

// name commits a lineage if one is due.
func (m *members) name(ctx context.Context, table kv.Membership) error {
	if !m.g.lacksLineage() {
		return nil
	}
	if m.g.Format() < command.Format3 { // only founders of a promise have a lineage then, and nobody else has joined
		if err := m.raise(ctx, table, m.foundersFormat(ctx, table)); err != nil {
			return err
		}
	}
	op := &command.Op{Kind: command.Name, Lineage: m.g.Lineage()}
	if op.Lineage == [16]byte{} {
		rand.Read(op.Lineage[:])
	}
	return m.g.cfg.Node.Submit(ctx, command.Alone(op)).Err
}

// foundersFormat returns the newest format that the founders of a promise know, which is at
// least 3. It does not wait for a founder that has never been heard from, because that one has no
// data, and may never come.
func (m *members) foundersFormat(ctx context.Context, table kv.Membership) kv.Format {
	format := newest(m.g.cfg.Release)
	for _, a := range m.askAll(ctx, table) {
		format = min(format, cmp.Or(a.release.Format, m.g.peers.Get(a.id).Release.Format, format))
	}
	return max(format, command.Format3)
}

// Unfinished reports whether a new cluster has yet to raise its format, or to name its history.
func (g *Group) Unfinished() bool { return g.Founding() || g.lacksLineage() }
