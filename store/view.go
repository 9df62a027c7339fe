package store

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/shrink"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/row"
)

// View reads the store at a single revision, regardless of later writes and compactions. An open
// view keeps old files on disk, so close it as soon as possible.
type View struct {
	s      *Store
	st     State // when the view was opened
	rev    kv.Revision
	oldest kv.Revision // the view needs the history after this revision

	// A view reads the engine itself, and goes back from each key's newest version. It gets a snapshot
	// only if history that it needs is about to be removed.
	pinned atomic.Pointer[pinned]

	mu sync.Mutex // held during each read, so that Close waits for it
	e  *database  // nil once closed
}

// views are the open views of an engine that have no snapshot.
type views struct {
	sync.Mutex
	open map[*View]struct{}
	peak shrink.Peak
}

// View opens a view of revision rev, or of the newest revision if rev is 0.
func (s *Store) View(rev kv.Revision) (*View, error) { return s.view(rev, false) }

// view is View. If history is true, the view can also read all changes that have not been compacted yet.
func (s *Store) view(rev kv.Revision, history bool) (*View, error) {
	e, err := s.acquire()
	if err != nil {
		return nil, err
	}
	v := &View{s: s, e: e, rev: rev}
	if err := e.index.admit(v, history); err != nil {
		e.Release()
		return nil, err
	}
	return v, nil
}

// admit completes a new view, and adds it to the open ones.
func (x *index) admit(v *View, history bool) error {
	x.views.Lock() // before reading the state, so that protect sees all views of an older one
	defer x.views.Unlock()
	x.mu.RLock()
	v.st = x.mu.state
	x.mu.RUnlock()
	if v.rev == 0 {
		v.rev = v.st.Revision
	}
	if err := v.st.Check(v.rev); err != nil {
		return err
	}
	if v.oldest = v.rev; history {
		v.oldest = v.st.Compacted
	}
	if x.views.open == nil {
		x.views.open = map[*View]struct{}{}
	}
	x.views.open[v] = struct{}{}
	return nil
}

// protect gives a snapshot to each view that needs history up to a compacted revision. That
// history can be removed afterwards.
func (x *index) protect(compacted kv.Revision) error {
	each := func(fn func(*View)) {
		x.views.Lock()
		defer x.views.Unlock()
		for v := range x.views.open {
			if v.oldest < compacted {
				fn(v)
			}
		}
	}
	needed := false
	if each(func(*View) { needed = true }); !needed {
		return nil
	}
	return x.writeThen(false, func() {
		p := &pinned{snap: x.db.NewSnapshot()}
		p.users.Store(1)
		each(func(v *View) {
			p.users.Add(1)
			v.pinned.Store(p)
			delete(x.views.open, v)
		})
		p.release(x.eng)
	})
}

// pinned is a snapshot that views share.
type pinned struct {
	snap  *pebble.Snapshot
	users atomic.Int64
}

func (p *pinned) release(e *engine.Engine) {
	if p != nil && p.users.Add(-1) == 0 {
		e.ReleaseSnapshot(p.snap)
	}
}

// Revision returns the revision of the view.
func (v *View) Revision() kv.Revision { return v.rev }

// Close closes the view. Later reads return kv.ErrTxnTooOld. Calling Close again has no effect.
func (v *View) Close() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.e == nil {
		return nil
	}
	views := &v.e.index.views
	views.Lock()
	views.open = shrink.Map(views.open, &views.peak)
	delete(views.open, v)
	views.Unlock()
	v.pinned.Load().release(&v.e.Engine)
	v.e.Release()
	v.e = nil
	return nil
}

// read calls fn with the view's source. If the view gets a snapshot meanwhile, fn may have missed
// some history, and is called again.
func (v *View) read(fn func(source) error) (err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.e == nil {
		return kv.ErrTxnTooOld
	}
	if why := v.e.refusal.Load(); why != nil {
		return *why
	}
	defer v.s.notice(v.e, &err)
	if v.pinned.Load() == nil {
		if err := fn(source{x: v.e.index}); v.pinned.Load() == nil {
			return err
		}
	}
	return fn(source{x: v.e.index, snap: v.pinned.Load().snap})
}

// Get returns the item stored under key. The caller owns the item.
func (v *View) Get(key string) (item kv.Item, err error) {
	err = v.read(func(src source) (err error) {
		if src.snap == nil {
			item, err = src.x.get(key, uint64(v.rev))
			return err
		}
		newest, err := src.newest([]byte(key))
		if err == nil {
			item, err = row.ItemAt(src.snap, key, newest, uint64(v.rev))
		}
		return err
	})
	if err != nil {
		return kv.Item{}, err
	}
	return item, nil
}

// Scan returns a page of the items in r. It ignores Page.Revision. The caller owns the items.
func (v *View) Scan(r kv.Range, p Page) (items []kv.Item, more bool, err error) {
	p.Revision = v.rev
	err = v.read(func(src source) (err error) {
		items, more, err = src.scan(r, p)
		return err
	})
	if err != nil {
		return nil, false, err
	}
	return items, more, nil
}
