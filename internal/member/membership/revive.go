package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file founds a cluster with the data in an archive. Only the founder with the lowest ID looks at that. If there is
// data, it founds the cluster alone, and the others join. Otherwise it writes the first entry, and the others follow.

// Revival is how a founder gets the data in an archive.
type Revival struct {
	// Restore returns the result of datadir.Dir.Prepare, or nil if the archive has no data. It fails only if ctx is done,
	// and tells why it takes long.
	Restore func(ctx context.Context, waits func(error)) (*store.Store, error)
	// Install makes raft begin with that state.
	Install func(*store.Store) error
}

// restore is a call of Revival.Restore. It runs beside discovery, which must go on looking for members with data.
type restore struct {
	result chan *store.Store // unbuffered, so that a state always has an owner
	cancel func()
	ended  chan struct{}
}

// unready returns why an empty replica keeps another one from founding a cluster, or "".
func (r replica) unready(restores bool) string {
	switch {
	case r.restoring:
		return r.ID + " is turning to the archive"
	case r.restores && !restores:
		return r.ID + " restores from an archive (RestoreEmpty, --archive-restore), and this member does not"
	case restores && !r.restores:
		return r.ID + " does not restore from an archive (RestoreEmpty, --archive-restore), and this member does"
	}
	return ""
}

// turnsToArchive reports whether the archive keeps this member from founding an empty cluster now. founders is sorted by
// ID, and nil unless they are ready. begun is true if the first of them has decided.
func (s *discovery) turnsToArchive(founders []kv.Member, begun bool) bool {
	g := s.g
	switch {
	case s.restore != nil:
		return !s.collectRestore()
	case g.cfg.Revival == nil || founders == nil || begun:
		return false
	case founders[0].ID == g.cfg.ID:
		s.startRestore()
	default:
		g.waitFor(fmt.Errorf("%s decides whether the new cluster begins with the data in the archive", founders[0].ID))
	}
	return true
}

func (s *discovery) startRestore() {
	g := s.g
	ctx, cancel := context.WithCancel(g.cfg.Ctx)
	r := &restore{result: make(chan *store.Store), cancel: cancel, ended: make(chan struct{})}
	s.restore = r
	g.restoring.Store(true)
	g.cfg.Go(func() {
		defer close(r.ended)
		state, err := g.cfg.Revival.Restore(ctx, g.waitFor)
		if err != nil {
			return
		}
		select {
		case r.result <- state:
		case <-ctx.Done():
			if state != nil {
				g.cfg.Dir.Discard(state) // the next Open deletes what is left
			}
		}
	})
}

// collectRestore founds the cluster if the data has arrived. It returns true if the archive has turned out to have none.
func (s *discovery) collectRestore() (empty bool) {
	g := s.g
	select {
	case state := <-s.restore.result:
		defer s.endRestore()
		if state == nil {
			return true
		}
		g.revived.Store(true)
		err := g.cfg.Dir.FoundRestored(kv.Member{ID: g.cfg.ID, Addr: g.Addr()}, state, g.cfg.Revival.Install)
		if err = errors.Join(err, g.cfg.Dir.Discard(state)); err != nil {
			if g.cfg.Ctx.Err() == nil {
				g.cfg.Fatal(fmt.Errorf("found the cluster with the data in the archive: %w", err))
			}
			return false
		}
		g.eligibility.whole.Store(true)
		g.introduce()
		g.waitFor(nil)
		g.cfg.Logger.Info("founded a new cluster with the data in the archive; the others join it")
	default:
	}
	return false
}

// endRestore stops the restore, if there is one.
func (s *discovery) endRestore() {
	if r := s.restore; r != nil {
		r.cancel()
		select {
		case <-r.ended:
		case <-s.g.cfg.Ctx.Done(): // Config.Go may not have started it
		}
		s.restore = nil
		s.g.restoring.Store(false)
	}
}
