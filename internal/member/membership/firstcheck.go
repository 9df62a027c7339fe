package membership

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// This file makes the first readiness of a new replica wait for a comparison of its data. Otherwise
// a rollout would replace all independent states with copies of the leader's. The same holds for a
// member that restarts, and catches up with a snapshot. Votes never wait for it.
//
// Only readiness holds up an orchestrator, and a copy is as good a voter as its source. One
// independent member is enough, because a dead voter must not stall the rollout. A dispute ends this
// wait, and the gate then holds a new replica until the dispute has ended.

// ErrFirstCheckPending is why a new replica is not ready during that time.
var ErrFirstCheckPending = errors.New("its data has not been compared with that of an independent member yet")

// awaitsFirstCheck reports whether readiness waits for the first consistency check. Once it has
// stopped waiting, it never does again.
func (t *gate) awaitsFirstCheck() bool {
	mgr, s := t.mgr, t.mgr.standing.get()
	switch {
	case s.Gate == autopilot.GatePassed || s.FirstCheckDone:
		return false
	case s.Gate == autopilot.NoGate && (mgr.cfg.Voters < autopilot.MinBootstrapVoters || time.Since(mgr.cfg.Dir.Copied()) >= autopilot.FirstCheckTimeout):
		return false
	case s.Registered.IsZero(): // a snapshot may still replace its state
		return true
	case !t.succeeds():
		return false
	case mgr.cfg.FirstCheckDone():
	case autopilot.FirstCheckTimedOut(time.Now(), s.Registered, mgr.cfg.Dir.Copied()):
		mgr.cfg.Logger.Warn("this replica stops waiting, although "+ErrFirstCheckPending.Error(), "after", autopilot.FirstCheckTimeout)
	default:
		return true
	}
	mgr.standing.change(func(s *autopilot.Standing) { s.FirstCheckDone = true })
	return false
}

// FirstCheckPending reports whether this member's readiness waits for its first consistency check.
func (mgr *Manager) FirstCheckPending() bool { return mgr.gate.awaitsFirstCheck() }

// AwaitFirstCheck waits until FirstCheckPending is false.
func (mgr *Manager) AwaitFirstCheck(ctx context.Context) error {
	for mgr.FirstCheckPending() {
		if err := cmp.Or(wait.Pause(ctx, mgr.cfg.Ctx.Done(), mgr.takes(timeouts.PollWaiting)), context.Cause(mgr.cfg.Ctx)); err != nil {
			return err
		}
	}
	return nil
}
