package index

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/collection"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// views are the open views of an engine that have no snapshot.
type views struct {
	sync.Mutex
	open map[*Hold]struct{}
	peak collection.Peak

	snapshots atomic.Int64 // that the other views have
}

// Hold keeps history readable for an open view. The zero value is ready for Admit.
type Hold struct {
	oldest kv.Revision // the view needs the history after this revision

	// A view reads the engine itself, and goes back from each key's newest version. It gets a snapshot
	// only if history that it needs is about to be removed.
	pinned atomic.Pointer[pinned]
}

// Admit makes h keep the history after the revision that oldest returns, until Dismiss. oldest runs while the
// index is locked, so no batch is being published. It must not call the index.
func (x *Index) Admit(h *Hold, oldest func() (kv.Revision, error)) (err error) {
	x.views.Lock() // before reading the state, so that protect sees all views of an older one
	defer x.views.Unlock()
	x.mu.RLock()
	h.oldest, err = oldest()
	x.mu.RUnlock()
	if err != nil {
		return err
	}
	if x.views.open == nil {
		x.views.open = map[*Hold]struct{}{}
	}
	x.views.open[h] = struct{}{}
	return nil
}

// Dismiss ends a hold.
func (x *Index) Dismiss(h *Hold) {
	views := &x.views
	views.Lock()
	views.open = collection.ShrinkMap(views.open, &views.peak)
	delete(views.open, h)
	views.Unlock()
	h.pinned.Load().release(x)
}

// ReadHeld calls fn with a source that has the history that h keeps. If h gets a snapshot meanwhile, fn may have
// missed some history, and is called again.
func (x *Index) ReadHeld(h *Hold, fn func(Source) error) error {
	if h.pinned.Load() == nil {
		if err := fn(Source{x: x}); h.pinned.Load() == nil {
			return err
		}
	}
	return fn(Source{x: x, snap: h.pinned.Load().snap, layout: h.pinned.Load().layout})
}

// GetHeld is GetCached for a revision whose history h keeps. Once h has a snapshot, the index may have forgotten a key that
// the snapshot still has, so ok is then false.
func (x *Index) GetHeld(h *Hold, key string, rev uint64) (item kv.Item, ok bool, err error) {
	item, ok, err = x.GetCached(key, rev)
	return item, ok && h.pinned.Load() == nil, err
}

// protect gives a snapshot to each view that needs history up to a compacted revision. That
// history can be removed afterwards.
func (x *Index) protect(compacted kv.Revision) error {
	each := func(fn func(*Hold)) {
		x.views.Lock()
		defer x.views.Unlock()
		for v := range x.views.open {
			if v.oldest < compacted {
				fn(v)
			}
		}
	}
	needed := false
	if each(func(*Hold) { needed = true }); !needed {
		return nil
	}
	return x.writeThen(false, func() {
		p := &pinned{snap: x.db.NewSnapshot(), layout: x.layout.Load()}
		p.users.Store(1)
		x.views.snapshots.Add(1)
		each(func(v *Hold) {
			p.users.Add(1)
			v.pinned.Store(p)
			delete(x.views.open, v)
		})
		p.release(x)
	})
}

// pinned is a snapshot that views share.
type pinned struct {
	snap   *pebble.Snapshot
	layout *row.Layout
	users  atomic.Int64
}

func (p *pinned) release(x *Index) {
	if p != nil && p.users.Add(-1) == 0 {
		x.eng.ReleaseSnapshot(p.snap)
		x.views.snapshots.Add(-1)
	}
}
