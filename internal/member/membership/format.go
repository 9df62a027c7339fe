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
func (mgr *Manager) Format() kv.Format { return mgr.cfg.Dir.State.State().Format() }

// checkRelease refuses a member that does not know the cluster's format, or the served one.
func (mgr *Manager) checkRelease(id string, r transport.Release) error {
	if format := max(mgr.Format(), mgr.cfg.ServedFormat); r.Format < format {
		return fmt.Errorf("%w: the cluster needs format %d, which %s does not know; run a newer release there", kv.ErrFormatTooNew, format, id)
	}
	return nil
}

// CheckFormat returns nil if a write from now on is applied in the served format or a later one.
// The error matches kv.ErrUpgradeNeeded if the leader has refused to raise the format.
func (mgr *Manager) CheckFormat() error {
	if mgr.Format() >= mgr.cfg.ServedFormat || mgr.raising.done.Err() != nil { // this member may still be catching up
		return nil
	}
	return *cmp.Or(mgr.raising.refusal.Load(), &errNotRaised)
}

// AwaitFormat is like CheckFormat, but first waits for the format until ctx or limit is done. A remote
// caller does not wait once the leader has refused, because other members may accept its write.
func (mgr *Manager) AwaitFormat(ctx, limit context.Context) error {
	for {
		err := mgr.CheckFormat()
		if err == nil || ctx.Err() != nil || limit.Err() != nil || (err != errNotRaised && hint.IsRemote(ctx)) {
			return err
		}
		wait.Pause(ctx, mgr.raising.done.Done(), mgr.takes(timeouts.PollWaiting))
	}
}

// Unfinished reports whether the cluster has yet to reach the served format, or to name its history.
func (mgr *Manager) Unfinished() bool {
	return mgr.Format() < mgr.cfg.ServedFormat || mgr.lacksLineage()
}

// finishByItself asks the leader to raise the format and to name the history, until both are done.
// Followers ask too, because a leader of the previous release serves an older format.
func (mgr *Manager) finishByItself() {
	for (mgr.Unfinished() || !mgr.hasLineage()) && mgr.cfg.Ctx.Err() == nil {
		leadership := mgr.cfg.Node.Leadership()
		mgr.noteRefusal(mgr.askToFinish())
		wait.Pause(mgr.cfg.Ctx, leadership.Done(), mgr.takes(timeouts.Round))
	}
	mgr.noteRefusal(nil)
}

// askToFinish makes one request, if that is due. A leader of the previous release refuses it while a
// member is down, which would stall a rolling upgrade. A voter then asks for the leadership, to raise the
// format itself. It must have caught up, because no member can write during a transfer.
func (mgr *Manager) askToFinish() (refusal error) {
	if leader, _, _ := mgr.cfg.Node.Leader(); leader == "" || !mgr.Unfinished() {
		return nil
	}
	err := mgr.askForFormat(upgradeRequest(mgr.cfg.ServedFormat))
	if err == nil {
		mgr.raising.confirm()
	}
	takeOver := &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_TRANSFER, Id: mgr.cfg.ID}
	if !errors.Is(err, kv.ErrUnsafeChange) || (mgr.cfg.Node.IsVoter(mgr.cfg.ID) && mgr.works() && mgr.askForFormat(takeOver) == nil) {
		return nil
	}
	return fmt.Errorf("%w to format %d, but the leader runs an older release, and refuses: %v", kv.ErrUpgradeNeeded, mgr.cfg.ServedFormat, withoutOutcome(err))
}

// noteRefusal records and logs the leader's refusal, or with nil, its end.
func (mgr *Manager) noteRefusal(err error) {
	mgr.raising.refusal.Store(new(cmp.Or(err, errNotRaised)))
	mgr.cfg.Failing.Report("this member accepts no writes", err)
}

// askForFormat is like Ask, for a request that is repeated in the background.
func (mgr *Manager) askForFormat(req *peerpb.ChangeRequest) error {
	ctx, cancel := context.WithTimeout(mgr.cfg.Ctx, mgr.allows(timeouts.Raise)+time.Second)
	defer cancel()
	_, err := mgr.Ask(ctx, req)
	if err != nil {
		mgr.cfg.Logger.Debug("the format cannot be raised yet", "request", req.GetKind(), "error", err)
	}
	return err
}

// finish raises the cluster to the served format, and names its history, if either is due. It precedes
// each change that adds or removes a member, because older formats lack some of their commands.
func (m *members) finish(ctx context.Context, table kv.Membership) error {
	if err := m.raise(ctx, table, m.mgr.cfg.ServedFormat); err != nil {
		return err
	}
	return m.name(ctx)
}

// raise commits a format that all members in table know.
func (m *members) raise(ctx context.Context, table kv.Membership, format kv.Format) error {
	if m.mgr.Format() >= format {
		return nil
	}
	level := slog.LevelInfo
	if m.mgr.cfg.Dir.State.State().Revision <= 1 { // a new cluster has no older release to go back to
		level = slog.LevelDebug
	}
	a := m.mgr.cfg.Node.Submit(ctx, command.Alone(&command.Op{Kind: command.Raise, Format: format, ConfigIndex: table.Index}))
	if a.Err != nil {
		return a.Err
	}
	if a.Result.Ops[0].Status != command.OK {
		return notYet{"the members have changed"}
	}
	m.mgr.cfg.Logger.Log(ctx, level, "format raised; releases that do not know it cannot use this cluster or its data", "format", format)
	return nil
}
