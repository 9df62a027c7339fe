package membership

import (
	"context"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
)

// This file refuses calls while another cluster serves under the same list. See
// autopilot.SplitBrainStatus.

// SplitError is the error of a call that a split brain keeps this member from serving. It matches
// kv.ErrNoLeader, so that clients try another member.
type SplitError struct{ rivals string }

func (e SplitError) Error() string {
	return "this member refuses writes and linearizable reads, because " + e.rivals + "; " + autopilot.SplitBrainAdvice
}

// Is reports whether target is kv.ErrNoLeader.
func (SplitError) Is(target error) bool { return target == kv.ErrNoLeader }

func (mgr *Manager) noteRivalry(r autopilot.SplitBrainStatus) {
	mgr.standing.change(func(s *autopilot.Standing) { s.SplitBrain = r })
	mgr.cfg.Failing.Report("this member refuses calls to prevent a split brain", mgr.split())
}

// split returns a SplitError if the member knows of another cluster under its list, and nil
// otherwise.
func (mgr *Manager) split() error {
	if rivals := mgr.standing.get().SplitBrain.OtherClusters; rivals != "" {
		return SplitError{rivals}
	}
	return nil
}

// CheckRivals returns a SplitError during a split brain. After a start, a member without a majority
// of its list first waits for the answers of the others, unless ctx ends.
func (mgr *Manager) CheckRivals(ctx context.Context) error {
	for {
		switch r := mgr.standing.get().SplitBrain; {
		case r.OtherClusters != "":
			return SplitError{r.OtherClusters}
		case r.Checked || !mgr.settings.LacksMajority(datadir.Members(mgr.cfg.Node.Configuration())):
			return nil
		}
		if wait.Pause(ctx, mgr.cfg.Ctx.Done(), mgr.takes(timeouts.PollMemory)) != nil || mgr.cfg.Ctx.Err() != nil {
			return mgr.cfg.Node.Ended(ctx, mgr.cfg.Ctx)
		}
	}
}
