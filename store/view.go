package store

import (
	"sync"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
)

// View reads the store at a single revision, regardless of later writes and compactions. An open
// view keeps old files on disk, so close it as soon as possible.
type View struct {
	s    *Store
	st   State // when the view was opened
	rev  kv.Revision
	hold index.Hold // keeps the history that the view needs

	mu sync.Mutex // held during each read, so that Close waits for it
	e  *database  // nil once closed
}

// View opens a view of revision rev, or of the newest revision if rev is 0.
func (s *Store) View(rev kv.Revision) (*View, error) { return s.view(rev, false) }

// view is View. If history is true, the view can also read all changes that have not been compacted
// yet.
func (s *Store) view(rev kv.Revision, history bool) (*View, error) {
	e, err := s.acquire()
	if err != nil {
		return nil, err
	}
	v := &View{s: s, e: e, rev: rev}
	if err := e.index.Admit(&v.hold, func() (kv.Revision, error) { return v.begin(history) }); err != nil {
		e.Release()
		return nil, err
	}
	return v, nil
}

// begin completes a new view, and returns the revision after which it needs the history.
func (v *View) begin(history bool) (oldest kv.Revision, err error) {
	v.st = v.e.state
	if v.rev == 0 {
		v.rev = v.st.Revision
	}
	oldest = v.rev
	if history {
		oldest = v.st.Compacted
	}
	return oldest, v.st.Check(v.rev)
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
	v.e.index.Dismiss(&v.hold)
	v.e.Release()
	v.e = nil
	return nil
}

// read calls fn with the view's source. fn may be called twice; see Index.ReadHeld.
func (v *View) read(fn func(index.Source) error) (err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.e == nil {
		return kv.ErrTxnTooOld
	}
	if why := v.e.refusal.Load(); why != nil {
		return *why
	}
	defer v.s.notice(v.e, &err)
	return v.e.index.ReadHeld(&v.hold, fn)
}

// Get returns the item stored under key. The caller owns the item.
func (v *View) Get(key string) (item kv.Item, err error) {
	err = v.read(func(src index.Source) (err error) {
		item, err = src.Get(key, uint64(v.rev))
		return err
	})
	if err != nil {
		return kv.Item{}, err
	}
	return item, nil
}

// Scan returns a page of the items in r. It ignores Page.Revision. The caller owns the items.
func (v *View) Scan(r kv.Range, p Page) (items []kv.Item, more bool, err error) {
	return v.scan(r, p, true)
}

// scan is Scan. It caches the page only if fill is true.
func (v *View) scan(r kv.Range, p Page, fill bool) (items []kv.Item, more bool, err error) {
	p.Revision = v.rev
	err = v.read(func(src index.Source) (err error) {
		items, more, err = scanPage(src, r, p, fill)
		return err
	})
	if err != nil {
		return nil, false, err
	}
	return items, more, nil
}
