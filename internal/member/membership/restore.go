package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file bootstraps a cluster with the data in an archive. Only the initial member with the
// lowest ID reads that. If there is data, it bootstraps the cluster alone, and the others join.
// Otherwise it writes the first entry, and the others follow.
//
// The member hands the state to its running raft as a snapshot, with itself as the only voter.
// Until that is durable, its identity says that the directory is abandoned, so the restore begins
// again after a crash.

// AutoRestore is how an initial member restores automatically from an archive.
type AutoRestore struct {
	// Used reports whether the archive has data. It fails if a cluster has begun to write there,
	// and has left none.
	Used func(context.Context) (bool, error)
	// Restore returns the result of datadir.Dir.Prepare, or nil if the archive has no data. It calls
	// waits with the reason for each delay. It fails only if ctx is done, or if the member must stop.
	Restore func(ctx context.Context, waits func(error)) (*store.Store, error)
	// Install makes raft begin with that state.
	Install func(*store.Store) error
	// CheckNotReplaced fails unless the archive shows that no restore has replaced this member's cluster.
	// Otherwise it returns the earliest time at which another cluster could be restored.
	CheckNotReplaced func(context.Context) (time.Time, error)
}

// restore is a call of AutoRestore.Restore. It runs beside discovery, which must go on looking for
// members with data.
type restore struct {
	result chan *store.Store // unbuffered, so that a state always has an owner
	state  *store.Store      // once it has been received
	cancel func()
	ended  chan struct{}
}

// listTimeout is how long a listing may hold up discovery.
const listTimeout = 10 * time.Second

func (s *discovery) listArchive() {
	ctx, cancel := context.WithTimeout(s.mgr.cfg.Ctx, listTimeout)
	defer cancel()
	status, err := s.mgr.archiveStatus(ctx)
	if err != nil {
		status = autopilot.UnlistedArchive
	}
	s.answers.Archive = &autopilot.ArchiveListing{Err: err}
	s.mgr.standing.change(func(st *autopilot.Standing) { st.Archive = status })
}

// archiveStatus returns what this empty member tells the others about its archive, or why it may not
// take part in a bootstrap.
func (mgr *Manager) archiveStatus(ctx context.Context) (autopilot.ArchiveStatus, error) {
	if mgr.cfg.AutoRestore == nil {
		return autopilot.NoArchive, mgr.cfg.MayBootstrap(ctx)
	}
	used, err := mgr.cfg.AutoRestore.Used(ctx)
	if used {
		return autopilot.UsedArchive, err
	}
	return autopilot.UnusedArchive, err
}

func (s *discovery) startRestore() {
	mgr := s.mgr
	ctx, cancel := context.WithCancel(mgr.cfg.Ctx)
	r := &restore{result: make(chan *store.Store), cancel: cancel, ended: make(chan struct{})}
	s.restore = r
	mgr.standing.change(func(st *autopilot.Standing) { st.Restoring = true })
	mgr.cfg.Go(func() {
		defer close(r.ended)
		state, err := mgr.cfg.AutoRestore.Restore(ctx, mgr.waitFor)
		if err != nil {
			if ctx.Err() == nil {
				mgr.cfg.Fatal(err)
			}
			return
		}
		select {
		case r.result <- state:
		case <-ctx.Done():
			if state != nil {
				mgr.cfg.Dir.Discard(state) // the next Open deletes what is left
			}
		}
	})
}

func (s *discovery) checkRestore() {
	select {
	case s.restore.state = <-s.restore.result:
		s.answers.Restore = autopilot.RestoreHasData
		if s.restore.state == nil {
			s.answers.Restore = autopilot.RestoreFoundNothing
			s.endRestore()
		}
	default:
		s.answers.Restore = autopilot.RestoreRunning
	}
}

func (s *discovery) bootstrapRestored() error {
	mgr, state := s.mgr, s.restore.state
	s.restore.state = nil
	defer s.endRestore()
	err := mgr.awaitAllVoters()
	if err == nil {
		err = mgr.cfg.Dir.BootstrapRestored(kv.Member{ID: mgr.cfg.ID, Addr: mgr.Addr()}, state, mgr.cfg.AutoRestore.Install)
	}
	if err = errors.Join(err, mgr.cfg.Dir.Discard(state)); err != nil {
		return fmt.Errorf("bootstrap the cluster with the data in the archive: %w", err)
	}
	s.confirm()
	s.bootstrapped()
	mgr.cfg.Logger.Info("bootstrapped a new cluster with the data in the archive; the others join it")
	return nil
}

// endRestore stops the restore, if there is one.
func (s *discovery) endRestore() {
	r := s.restore
	if r == nil {
		return
	}
	r.cancel()
	select {
	case <-r.ended:
	case <-s.mgr.cfg.Ctx.Done(): // Config.Go may not have started it
	}
	if r.state != nil {
		s.mgr.cfg.Dir.Discard(r.state) // the next Open deletes what is left
	}
	s.restore = nil
	s.mgr.standing.change(func(st *autopilot.Standing) { st.Restoring = false })
}
