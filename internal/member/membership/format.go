package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file raises a cluster to the served format (see command.ServedFormat). New clusters, old
// directories, restores and recoveries all get it this way.
//
// Members refuse each peer that does not know the served format. So the leader asks no member before
// it raises the format, and a member that is down delays nothing.
//
// The format rises through the log, and not when the directory is opened. Members and archives
// must apply each entry by the rules under which it was written.

// raising is this member's progress towards the served format.
type raising struct {
	done    context.Context // ends once a leader has confirmed the format
	confirm context.CancelFunc
	refusal atomic.Pointer[error] // the leader's reason while this member can only ask again, or else errNotRaised
}

// errNotRaised is why writes wait, unless the leader has given a reason.
var errNotRaised = errors.New("the leader has not raised the format yet")

// Format returns the cluster's format according to this member's applied state.
func (g *Group) Format() kv.Format { return g.cfg.Dir.State.State().Format() }

// checkRelease refuses a member that does not know the cluster's format, or the served one.
func (g *Group) checkRelease(id string, r transport.Release) error {
	if format := max(g.Format(), g.cfg.ServedFormat); r.Format < format {
		return fmt.Errorf("%w: the cluster needs format %d, which %s does not know; run a newer release there", kv.ErrFormatTooNew, format, id)
	}
	return nil
}

// CheckFormat returns nil if a write from now on is applied in the served format or a later one.
// The error matches kv.ErrUpgradeNeeded if the leader has refused to raise the format.
func (g *Group) CheckFormat() error {
	if g.Format() >= g.cfg.ServedFormat || g.raising.done.Err() != nil { // this member may still be catching up
		return nil
	}
	return *cmp.Or(g.raising.refusal.Load(), &errNotRaised)
}

// AwaitFormat is like CheckFormat, but first waits for the format until ctx or limit is done. A remote
// caller does not wait once the leader has refused, because other members may accept its write.
func (g *Group) AwaitFormat(ctx, limit context.Context) error {
	for {
		err := g.CheckFormat()
		if err == nil || ctx.Err() != nil || limit.Err() != nil || (err != errNotRaised && hint.IsRemote(ctx)) {
			return err
		}
		wait.Pause(ctx, g.raising.done.Done(), g.takes(timeouts.PollWaiting))
	}
}

// Unfinished reports whether the cluster has yet to reach the served format, or to name its history.
func (g *Group) Unfinished() bool { return g.Format() < g.cfg.ServedFormat || g.lacksLineage() }

// finishByItself asks the leader to raise the format and to name the history, until both are done.
// Followers ask too, because a leader of the previous release serves an older format.
func (g *Group) finishByItself() {
	for (g.Unfinished() || !g.hasLineage()) && g.cfg.Ctx.Err() == nil {
		leadership := g.cfg.Node.Leadership()
		g.noteRefusal(g.askToFinish())
		wait.Pause(g.cfg.Ctx, leadership.Done(), g.takes(timeouts.Round))
	}
	g.noteRefusal(nil)
}

// askToFinish makes one request, if that is due. A leader of the previous release refuses it while a
// member is down, which would stall a rolling upgrade. A voter then asks for the leadership, to raise the
// format itself. It must have caught up, because no member can write during a transfer.
func (g *Group) askToFinish() (refusal error) {
	if leader, _, _ := g.cfg.Node.Leader(); leader == "" || !g.Unfinished() {
		return nil
	}
	err := g.askForFormat(upgradeRequest(g.cfg.ServedFormat))
	if err == nil {
		g.raising.confirm()
	}
	takeOver := &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_TRANSFER, Id: g.cfg.ID}
	if !errors.Is(err, kv.ErrUnsafeChange) || (g.cfg.Node.IsVoter(g.cfg.ID) && g.works() && g.askForFormat(takeOver) == nil) {
		return nil
	}
	return fmt.Errorf("%w to format %d, but the leader runs an older release, and refuses: %v", kv.ErrUpgradeNeeded, g.cfg.ServedFormat, withoutOutcome(err))
}

// noteRefusal records and logs the leader's refusal, or with nil, its end.
func (g *Group) noteRefusal(err error) {
	g.raising.refusal.Store(new(cmp.Or(err, errNotRaised)))
	g.cfg.Failing.Report("this member accepts no writes", err)
}

// askForFormat is like Ask, for a request that is repeated in the background.
func (g *Group) askForFormat(req *peerpb.ChangeRequest) error {
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.allows(timeouts.Raise)+time.Second)
	defer cancel()
	_, err := g.Ask(ctx, req)
	if err != nil {
		g.cfg.Logger.Debug("the format cannot be raised yet", "request", req.GetKind(), "error", err)
	}
	return err
}

// finish raises the cluster to the served format, and names its history, if either is due. It precedes
// each change that adds or removes a member, because older formats lack some of their commands.
func (m *members) finish(ctx context.Context, table kv.Membership) error {
	if err := m.raise(ctx, table, m.g.cfg.ServedFormat); err != nil {
		return err
	}
	return m.name(ctx)
}

// raise commits a format that all members in table know.
func (m *members) raise(ctx context.Context, table kv.Membership, format kv.Format) error {
	if m.g.Format() >= format {
		return nil
	}
	level := slog.LevelInfo
	if m.g.cfg.Dir.State.State().Revision <= 1 { // a new cluster has no older release to go back to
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
