package index

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/collection"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// views tracks the open read views that have no Pebble snapshot, and so rely on the history not
// being garbage-collected.
type views struct {
	sync.Mutex
	open map[*Hold]struct{}
	peak collection.Peak

	snapshots atomic.Int64 // the number of Pebble snapshots that other views hold
}

// Hold keeps the old versions that an open read view needs from being garbage-collected. The zero
// value is ready for Admit.
type Hold struct {
	oldest kv.Revision // the view needs the history after this revision

	// A view normally reads the live Pebble database, and goes back from each key's newest version.
	// It gets a snapshot only if history that it needs is about to be garbage-collected.
	pinned atomic.Pointer[sharedSnapshot]
}

// Admit registers h, so that the history after the revision that oldest returns stays readable
// until Dismiss. oldest runs while the index is locked, so no batch is being published. It must not
// call the index.
func (x *Index) Admit(h *Hold, oldest func() (kv.Revision, error)) (err error) {
	// Lock before oldest reads the state, so that protect cannot miss a view of an older state.
	x.views.Lock()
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

// Dismiss unregisters a hold, so that the history that it kept can be garbage-collected.
func (x *Index) Dismiss(h *Hold) {
	views := &x.views
	views.Lock()
	views.open = collection.ShrinkMap(views.open, &views.peak)
	delete(views.open, h)
	views.Unlock()
	h.pinned.Load().release(x)
}

// ReadHeld calls fn with a source that has the history that h keeps. If garbage collection gives h
// a snapshot during the call, fn may have missed some history, and is called again with that
// snapshot.
func (x *Index) ReadHeld(h *Hold, fn func(Source) error) error {
	if h.pinned.Load() == nil {
		if err := fn(Source{x: x}); h.pinned.Load() == nil {
			return err
		}
	}
	return fn(Source{x: x, snap: h.pinned.Load().snap, layout: h.pinned.Load().layout})
}

// GetHeld is like GetCached, for a read view whose history is kept by the hold h. ok is false once
// h has a Pebble snapshot, because garbage collection may then have removed a key from the index
// that the snapshot still has.
func (x *Index) GetHeld(h *Hold, key string, rev uint64) (item kv.Item, ok bool, err error) {
	item, ok, err = x.GetCached(key, rev, math.MaxInt)
	return item, ok && h.pinned.Load() == nil, err
}

// protect gives a Pebble snapshot to each open read view that needs history up to the revision
// compacted. That history can be garbage-collected afterwards.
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
	each(func(*Hold) { needed = true })
	if !needed {
		return nil
	}
	return x.writeThen(false, func() {
		p := &sharedSnapshot{snap: x.db.NewSnapshot(), layout: x.layout.Load()}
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

// sharedSnapshot is a reference-counted Pebble snapshot that several read views use.
type sharedSnapshot struct {
	snap   *pebble.Snapshot
	layout *row.Layout
	users  atomic.Int64
}

func (p *sharedSnapshot) release(x *Index) {
	if p != nil && p.users.Add(-1) == 0 {
		x.eng.ReleaseSnapshot(p.snap)
		x.views.snapshots.Add(-1)
	}
}
