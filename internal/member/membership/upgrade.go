package membership

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/member/tracker"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// Format returns the cluster's format according to this member's applied state.
func (g *Group) Format() kv.Format { return g.cfg.Dir.State.State().Format() }

// newest returns the newest format that a release knows.
func newest(r transport.Release) kv.Format { return max(r.Format, command.Format1) }

// checkRelease refuses a member that does not know the cluster's format.
func (g *Group) checkRelease(id string, r transport.Release) error {
	if format := g.Format(); newest(r) < format {
		return fmt.Errorf("%w: the cluster has format %d, but %s knows only formats up to %d; run a newer release there", kv.ErrFormatTooNew, format, id, newest(r))
	}
	return nil
}

// Upgrade raises the cluster to the newest format that this member knows. If automatic is set, it
// does so only if the cluster would also do that by itself, and otherwise returns
// kv.ErrUpgradeNeeded. When it returns nil, this member has applied the new format.
func (g *Group) Upgrade(ctx context.Context, automatic bool) error {
	return g.UpgradeTo(ctx, newest(g.cfg.Release), automatic)
}

// UpgradeTo is like Upgrade, for a given format.
func (g *Group) UpgradeTo(ctx context.Context, format kv.Format, automatic bool) error {
	_, err := g.Ask(ctx, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_UPGRADE, Format: uint32(format), Automatic: automatic})
	if errors.Is(err, kv.ErrInvalidArgument) { // the leader does not know this kind of change
		leader, _, _ := g.cfg.Node.Leader()
		return wrap(kv.OutcomeNotDone, errTooOld(format, []string{leader}))
	}
	if err != nil {
		return err
	}
	if err := g.cfg.Node.Barrier(ctx, g.cfg.Ctx); err != nil {
		return wrap(kv.OutcomeDone, err)
	}
	return nil
}

func errTooOld(format kv.Format, ids []string) error {
	return fmt.Errorf("%w: format %d is unknown to %s; run a newer release there first", kv.ErrUnsafeChange, format, strings.Join(ids, ", "))
}

// Founding reports whether this member has founded an empty cluster that has yet to raise itself.
func (g *Group) Founding() bool {
	return g.Format() == command.Format1 && g.cfg.Dir.Identity.Founding()
}

// FormatDue reports whether a cluster that was founded from a list is about to raise its format. If
// a founder is stopped before that, the others stay at format 1. One may be lost already, so this
// holds only for a short time after the first call.
func (g *Group) FormatDue() bool {
	return g.cfg.Wait && g.Founding() && time.Since(g.formatDueSince()) < g.allows(timeouts.Raise)
}

// AwaitFormat waits while FormatDue holds.
func (g *Group) AwaitFormat(ctx context.Context) error {
	for g.FormatDue() {
		if err := cmp.Or(wait.Pause(ctx, g.cfg.Ctx.Done(), g.takes(timeouts.PollMemory)), context.Cause(g.cfg.Ctx)); err != nil {
			return err
		}
	}
	return nil
}

// upgrade raises the format once every member has confirmed that it knows the new one.
func (m *members) upgrade(ctx context.Context, table kv.Membership, format kv.Format, automatic bool) error {
	if err := m.name(ctx, table); err != nil || m.g.Format() >= format {
		return err
	}
	answers := m.askAll(ctx, table)
	if automatic && !m.g.cfg.AutoUpgrade {
		if err := m.checkFounding(answers); err != nil {
			return m.not(err)
		}
	}
	if known := min(commonFormat(answers), newest(m.g.cfg.Release)); automatic && known > m.g.Format() {
		format = known // members of the previous release must not keep a new cluster at format 1
	}
	if err := checkConfirmed(answers, format); errors.Is(err, kv.ErrUnsafeChange) {
		return m.not(err)
	} else if err != nil {
		return err
	}
	if err := m.raise(ctx, table, format); err != nil {
		return err
	}
	return m.since(true, m.name(ctx, table))
}

// raise commits a format that all members in table know.
func (m *members) raise(ctx context.Context, table kv.Membership, format kv.Format) error {
	if m.g.Format() >= format {
		return nil
	}
	level := slog.LevelInfo
	if m.g.Founding() { // a new cluster has no older release to go back to
		level = slog.LevelDebug
	}
	a := m.g.cfg.Node.Submit(ctx, command.Alone(&command.Op{Kind: command.Raise, Format: format, ConfigIndex: table.Index}))
	if a.Err != nil {
		return a.Err
	}
	if a.Result.Ops[0].Status != command.OK {
		return notYet{"the members have changed"}
	}
	m.g.cfg.Logger.Log(ctx, level, "format raised; releases that do not know it cannot use this cluster or its data", "format", format)
	return nil
}

// checkFounding returns kv.ErrUpgradeNeeded unless the cluster is new.
func (m *members) checkFounding(answers []confirmation) error {
	if isNew(answers) {
		return nil
	}
	if err := m.g.cfg.Dir.Identity.EndFounding(); err != nil {
		m.g.cfg.Fatal(err)
	}
	return kv.ErrUpgradeNeeded
}

// confirmation is what a member has just reported about itself.
type confirmation struct {
	id       string
	err      error
	release  transport.Release
	founder  bool // it was in the cluster's first configuration
	founding bool // see Group.Founding
}

// askAll asks every member, including the non-voters and this one.
func (m *members) askAll(ctx context.Context, table kv.Membership) []confirmation {
	ctx, cancel := context.WithTimeout(ctx, m.g.patience())
	defer cancel()
	return wait.All(table.Members, func(x kv.Member) confirmation { return m.confirm(ctx, x) })
}

func (m *members) confirm(ctx context.Context, x kv.Member) confirmation {
	g, c := m.g, confirmation{id: x.ID}
	if x.ID == g.cfg.ID {
		c.release = g.cfg.Release
		c.founder = g.cfg.Dir.Identity.Recorded().Since == 1
		c.founding = g.Founding()
		return c
	}
	if addr, ok := g.Resolve(x.ID); ok {
		x.Addr = addr
	}
	who, resp, err := g.cfg.Peers.Hello(ctx, x.Addr)
	switch {
	case err != nil:
		c.err = err
	case who.From == x.ID && g.replacesFounder(who, resp): // it will take that founder's place, so its release counts
	case who.From != x.ID || !g.related(who):
		c.err = fmt.Errorf("it has not joined, or another member answers at %s", x.Addr)
	default:
		c.err = g.CheckPeer(who)
	}
	c.release = who.Release
	c.founder = who.Since == 1
	c.founding = resp.GetFounding()
	return c
}

// replacesFounder reports whether a peer is empty, and will join this new cluster by itself. The
// token tells it from an empty member of another environment.
func (g *Group) replacesFounder(who transport.Identity, resp *peerpb.HelloResponse) bool {
	token := g.cfg.Dir.Identity.Token()
	empty := who.Cluster == [16]byte{} && who.Release.Format >= command.Format3
	return g.cfg.Voters > 0 && g.Founding() && empty && bytes.Equal(resp.GetReadiness().GetToken(), token[:])
}

// upgradeByItself raises a new cluster, and any cluster with Config.AutoUpgrade. It runs until the
// cluster has this member's newest format.
func (g *Group) upgradeByItself() {
	mayFound := func() bool { return g.cfg.Wait && g.cfg.Dir.Identity.Recorded().Since == 0 }
	for g.Format() < newest(g.cfg.Release) && (g.cfg.AutoUpgrade || mayFound() || g.Founding()) && g.cfg.Ctx.Err() == nil {
		leadership := g.cfg.Node.Leadership()
		if g.anyPeer(func(p tracker.Peer) bool { return p.Release.Format == command.Format1 }) {
			if err := g.cfg.Dir.Identity.EndFounding(); err != nil { // remembered, because that member may be removed later
				g.cfg.Fatal(err)
			}
		} else if g.mayConfirm() {
			ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.allows(timeouts.Raise)+time.Second)
			_, err := g.members.step(ctx, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_UPGRADE, Format: uint32(newest(g.cfg.Release)), Automatic: true}, false)
			cancel()
			if err != nil {
				g.cfg.Logger.Debug("the format cannot be raised yet", "error", err)
			}
		}
		wait.Pause(g.cfg.Ctx, leadership.Done(), g.takes(timeouts.Round))
	}
}

// mayConfirm reports whether this member leads, and knows of no member that would keep it from
// raising the format. Asking such a member over and over would delay other changes.
func (g *Group) mayConfirm() bool {
	_, _, self := g.cfg.Node.Leader()
	return self && !g.anyPeer(func(p tracker.Peer) bool {
		return p.Err != nil || (p.Release.Format != 0 && p.Release.Format <= g.Format())
	})
}

// anyPeer reports whether is returns true for another member.
func (g *Group) anyPeer(is func(tracker.Peer) bool) bool {
	return slices.ContainsFunc(g.cfg.Node.Configuration().Servers, func(m raft.Server) bool { return is(g.peers.Get(string(m.ID))) })
}
