package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file founds a cluster with the data in an archive. Only the founder with the lowest ID looks at that. If there is
// data, it founds the cluster alone, and the others join. Otherwise it writes the first entry, and the others follow.

// Revival is how a founder gets the data in an archive.
type Revival struct {
	// Used reports whether any cluster has written to the archive.
	Used func(context.Context) (bool, error)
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

// archiveView is what an empty member knows about the archive that it would restore from. The numbers are sent to peers.
type archiveView uint32

const (
	noArchive archiveView = iota
	unlistedArchive
	unusedArchive
	usedArchive
)

func (v archiveView) String() string {
	return map[archiveView]string{noArchive: "does not restore from an archive (RestoreEmpty, --archive-restore)", unlistedArchive: "cannot list its archive",
		unusedArchive: "would restore from an archive that is empty", usedArchive: "would restore from an archive that has been used"}[v]
}

func (g *Group) archiveView() archiveView {
	if g.cfg.Revival == nil {
		return noArchive
	}
	return max(archiveView(g.archive.Load()), unlistedArchive)
}

// viewEvery is how often an empty member lists its archive, and viewPatience is how long that may hold up discovery.
const viewEvery, viewPatience = 3 * time.Second, 10 * time.Second

// viewArchive updates the result of archiveView, if that is due.
func (s *discovery) viewArchive() {
	if s.g.cfg.Revival == nil || s.restore != nil || time.Since(s.viewed) < viewEvery {
		return
	}
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, viewPatience)
	defer cancel()
	used, err := s.g.cfg.Revival.Used(ctx)
	view := unusedArchive
	if err != nil {
		view = unlistedArchive
	} else if used {
		view = usedArchive
	}
	s.viewed, s.unlisted = time.Now(), err
	s.g.archive.Store(uint32(view))
}

// unready returns why an empty replica keeps another one from founding a cluster, or "". One founder with the wrong
// archive must not begin an empty cluster.
func (r replica) unready(own archiveView) string {
	switch {
	case r.restoring:
		return r.ID + " is turning to the archive"
	case r.archive != own:
		return fmt.Sprintf("%s %v, but this member %v", r.ID, r.archive, own)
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
	case s.unlisted != nil && !begun:
		g.waitFor(s.unlisted)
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
		g.founded()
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
