package watch

import (
	"container/list"
	"context"
	"sync"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// This file bounds the memory of the watchers that are behind. None of them waits for space. A new
// page takes it from the pages that have been left alone for longest, whose watchers read those
// changes again when they need them.

// maxReads is how many watchers read the history at a time. A watcher holds its slot only while it
// reads, and never while it delivers.
const maxReads = 16

// page is a part of the history that a watcher has read for itself.
type page struct {
	through, newest kv.Revision // see store.ChangesPage

	// current is the change to deliver, which is never dropped. It has no events at the end of the
	// page.
	current kv.Change
	loan    *loan // for current; may be nil
	lends   bool  // whether the watcher may share changes with others

	// Guarded by backlog.mu.
	rest    []kv.Change
	size    int64         // of rest
	place   *list.Element // in backlog.pages, while rest is not empty
	dropped bool          // rest was dropped, so the page ends before through
}

// backlog holds the changes that watchers have read but not yet begun to deliver.
type backlog struct {
	limit int64
	slots chan struct{} // semaphore; see maxReads
	loans loans

	mu    sync.Mutex // protects the fields below
	pages list.List  // of *page, the most recently used first
	bytes int64
}

// read reads the page that follows w.pos. The caller must close it.
func (w *Watcher) read(ctx, stop context.Context) (*page, error) {
	hub, b := w.loop.hub, &w.loop.hub.backlog
	q := hub.limits.query(w.pos, w.o.want)
	q.Keys, q.MaxBytes = w.o.Range, w.window
	lends := w.o.Shared
	var slots wait.Slots
	if w.pos < hub.src.State().Revision { // a watcher with nothing to read does not queue up
		slots = b.slots
	}
	return wait.OffloadInSlot(ctx, stop, nil, slots, func() (*page, error) {
		read, err := hub.src.Changes(q)
		if err != nil {
			return nil, err
		}
		p := &page{through: read.Through, newest: read.Newest, lends: lends}
		b.open(p, read.Changes)
		return p, nil
	}, b.close)
}

// open makes the first change p's current one, and keeps the others.
func (b *backlog) open(p *page, changes []kv.Change) {
	if len(changes) == 0 {
		return
	}
	b.hold(p, changes[0])
	changes[0] = (kv.Change{})
	if len(changes) == 1 {
		return
	}
	p.rest = changes[1:]
	for i := range p.rest {
		p.size += sizeOf(&p.rest[i])
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p.place, b.bytes = b.pages.PushFront(p), b.bytes+p.size
	for b.bytes > b.limit {
		oldest := b.pages.Back().Value.(*page)
		oldest.dropped = true
		b.removeLocked(oldest)
	}
}

// hold replaces p's current change.
func (b *backlog) hold(p *page, c kv.Change) {
	b.loans.end(p.loan)
	p.current, p.loan = c, nil
	if p.lends {
		p.loan = b.loans.take(&p.current)
	}
}

// advance moves on to the next change of p. It returns false if the remaining changes were dropped.
func (b *backlog) advance(p *page) bool {
	var next kv.Change
	b.mu.Lock()
	if len(p.rest) > 0 {
		next, p.rest[0] = p.rest[0], kv.Change{}
		size := sizeOf(&next)
		p.rest = p.rest[1:]
		p.size -= size
		b.bytes -= size
		b.pages.MoveToFront(p.place)
		if len(p.rest) == 0 {
			b.removeLocked(p)
		}
	}
	dropped := p.dropped
	b.mu.Unlock()
	b.hold(p, next)
	return !dropped
}

func (b *backlog) close(p *page) {
	b.hold(p, kv.Change{})
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.place != nil {
		b.removeLocked(p)
	}
}

func (b *backlog) removeLocked(p *page) {
	b.pages.Remove(p.place)
	b.bytes -= p.size
	p.rest = nil
	p.size = 0
	p.place = nil
}
