package membership

import (
	"fmt"

	"github.com/replkv/replkv/kv"
)

// This file keeps a member that began alone from starting an empty cluster beside the real one.
//
// If its settings list only itself, a lost directory looks exactly like its very first start. It
// knows of no member to ask, and waiting for the others would not help while they are down. So the
// settings must change before the cluster has a second member. The only member is always the
// leader, so it can enforce that by itself.
//
// A cluster that has already grown with such settings only gets a warning. To refuse its changes
// would remove no risk, and would block the replacement of a failed member.

// stopBootstrapAdvice says how to change the settings of such a member.
func (mgr *Manager) stopBootstrapAdvice() string {
	return fmt.Sprintf("restart it with the same ID (--id %s), and Join (--join) or Peers (--peers) naming the others", mgr.cfg.ID)
}

// checkMayGrow returns an error if the leader must not add a member to table.
func (mgr *Manager) checkMayGrow(table kv.Membership) error {
	if !mgr.cfg.StaysAlone || len(table.Members) > 1 {
		return nil
	}
	err := fmt.Errorf("%w: member %s adds no second member, because it lists only itself, and would start an empty cluster if it lost its disk: %s",
		kv.ErrUnsafeChange, mgr.cfg.ID, mgr.stopBootstrapAdvice())
	mgr.refusedToGrow.Do(func() { mgr.cfg.Logger.Warn("refused a new member", "error", err) }) // a newcomer keeps asking
	return err
}

// warnIfListedAlone runs once at each start.
func (mgr *Manager) warnIfListedAlone() {
	if mgr.cfg.StaysAlone && len(mgr.Members()) > 1 {
		mgr.cfg.Logger.Warn("this member would start an empty cluster if it lost its directory, because its settings list only itself", "advice", mgr.stopBootstrapAdvice())
	}
}
