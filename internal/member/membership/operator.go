package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// RefuseRemoved returns an error if an operator's certificate, which is valid for ids, is that of a
// removed member. A certificate that is also valid for a current member is accepted.
func (mgr *Manager) RefuseRemoved(ctx context.Context, ids []string, a kv.Access) error {
	if len(ids) == 0 {
		return nil
	}
	if a.Op != "Status" { // Status must answer quickly without a leader
		// The removal may not have been applied here yet. Without a leader, the local state has to
		// do, because operators need a backup most of all then.
		brief, cancel := context.WithTimeout(ctx, mgr.timeout())
		_ = mgr.cfg.Node.Barrier(brief, mgr.cfg.Ctx)
		cancel()
	}
	var refusal error
	for _, id := range ids {
		if m, ok := mgr.cfg.Dir.State.Member(id); ok && m.Added > 0 {
			return nil
		}
		removed, err := wait.Offload(ctx, mgr.cfg.Ctx, nil, func() (bool, error) { return mgr.cfg.Dir.State.Removed(id) }, nil)
		if err != nil && (a.Op != "Status" || !errors.Is(err, kv.ErrCorrupt)) { // Status must tell of the damage
			return err
		}
		if removed {
			refusal = fmt.Errorf("the certificate belongs to member %q, which was removed; another operator can add that member again", id)
		}
	}
	return refusal
}
