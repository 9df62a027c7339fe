package watch

import (
	"context"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Options are a watcher's options.
type Options struct {
	Range kv.Range
	kv.WatchOptions
	// Shared promises that the caller does not modify the changes, so that several watchers can share
	// them.
	Shared bool
	// Led reports whether the member knows the leader. If it does not, its history may be stale, so the
	// watcher sends no periodic progress reports. If Led is nil, there is always a leader.
	Led func() bool
}

func (o *Options) wanted() store.Wanted {
	if o.Previous {
		return store.WantPrevious
	}
	return store.WantEvent
}

// want selects the changes for a watcher that is reading the history.
func (o *Options) want(c store.IndexedChange) store.Wanted {
	if !o.Range.Contains(string(c.Key)) || !o.Wants(c.Kind) {
		return store.Skip
	}
	return o.wanted()
}

// Watcher is a single watch in a Loop. The hub fills its queue.
type Watcher struct {
	loop *Loop
	o    Options
	// deliver is called with each change, or with the error that ended the watch. If it returns an
	// error, Run stops and returns it.
	deliver func(kv.Change, error) error
	// batch is where deliver collects the changes, or nil if it passes them on. Only the loop uses it.
	batch *batch
	// Everything up to pos has been delivered. Only the loop uses pos.
	pos kv.Revision
	// window is the size of the next page's keys and values. It shrinks if a page is dropped. Only the loop uses it.
	window int
	due    *time.Timer // requests a progress report when it fires; nil if Options.Progress is 0

	// Guarded by hub.mu.
	after  kv.Revision // the watcher had received everything up to this revision when it attached
	marked kv.Revision // the latest revision with an event for this watcher
	slot   int         // its position among the watchers of the same single key; see ranges

	asked  bool // whether the watcher is in hub.requests.asks, whose mutex guards this field
	listed bool // whether the watcher is in loop.todo, whose mutex guards this field

	mu       sync.Mutex // protects the fields below; lock hub.mu first
	attached bool
	stopped  bool
	progress bool      // a progress report has been requested but not delivered
	queue    []*shared // invariant: empty while not attached, and at most Limits.QueueLen long
	// resume is where a detached watcher continues reading the history. It advances even when nothing
	// in the watcher's range changes, because the history up to that point may be compacted.
	resume kv.Revision
}

// push appends to the queue. It returns false if the queue is full.
func (w *Watcher) push(s *shared) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.attached {
		return false
	}
	if len(w.queue) >= w.loop.hub.limits.QueueLen {
		w.progress = false // the events in the queue will be delivered instead of a report
		return false
	}
	s.refs.Add(1)
	w.queue = append(w.queue, s)
	w.loop.list(w)
	return true
}

// pop removes and returns the oldest change in the queue, or nil if the queue is empty. more is true
// if the queue contains another one, or if the watcher must read the history.
func (w *Watcher) pop() (s *shared, more bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.attached {
		w.pos = max(w.pos, w.resume)
		return nil, !w.stopped
	}
	if len(w.queue) == 0 {
		return nil, false
	}
	s = w.queue[0]
	w.queue[0] = nil
	if w.queue = w.queue[1:]; len(w.queue) == 0 {
		w.queue = nil // free the memory of an idle watcher's queue
	}
	return s, w.queue != nil
}

// begin marks the watcher as attached, unless it has been stopped. progress is true if a progress
// report was requested earlier.
func (w *Watcher) begin() (ok, progress bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.attached = !w.stopped
	return w.attached, w.progress
}

// drop detaches the watcher and empties its queue. The watcher must have received everything up to
// at. drop returns true if the watcher was attached.
func (w *Watcher) drop(at kv.Revision, stop bool) (was bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	was, w.attached, w.resume = w.attached, false, at
	w.stopped = w.stopped || stop
	if len(w.queue) > 0 {
		w.resume = w.queue[0].Revision - 1
	}
	for _, s := range w.queue {
		s.release()
	}
	w.queue = nil
	w.loop.list(w)
	return was
}

// periodic requests a progress report when one is due.
func (w *Watcher) periodic() {
	if w.o.Led == nil || w.o.Led() {
		w.RequestProgress()
		return
	}
	w.loop.mu.Lock()
	defer w.loop.mu.Unlock()
	if _, ok := w.loop.watchers[w]; ok { // otherwise, Stop has stopped the timer
		w.due.Reset(w.pace())
	}
}

// RequestProgress requests a change with Progress set. If events are waiting, they may be delivered
// instead.
func (w *Watcher) RequestProgress() {
	w.mu.Lock()
	ask := w.attached && !w.progress
	w.progress = true
	w.mu.Unlock()
	if ask { // the report goes through the queue, behind all events that it covers
		w.loop.hub.ask(w)
	}
}

// step delivers the next change in the queue. If the watcher is behind, step reads and delivers a
// page of the history instead. It returns false if there is nothing more to do for now.
func (w *Watcher) step(ctx, stop context.Context) (more bool, err error) {
	s, more := w.pop()
	if s != nil {
		if err := w.give(w.own(s)); err != nil || more {
			return more, err
		}
	}
	if err := w.batch.flush(); err != nil || !more {
		return false, err
	}
	return w.catchUp(ctx, stop)
}

// catchUp delivers a page of the history. If that was the last page, it attaches the watcher.
func (w *Watcher) catchUp(ctx, stop context.Context) (more bool, err error) {
	hub := w.loop.hub
	due := w.reportDue() // a request that comes later may be for a newer revision than the page has
	p, err := w.read(ctx, stop)
	if err != nil {
		if err := ended(ctx, stop); err != nil {
			return false, err
		}
		w.Stop()
		return false, w.deliver(kv.Change{}, err)
	}
	if whole, err := w.givePage(ctx, stop, p); err != nil || !whole {
		return err == nil, err
	}
	w.pos = p.through
	if due {
		if err := w.give(kv.Change{Revision: w.pos, Progress: true}); err != nil {
			return false, err
		}
	}
	if p.through < p.newest {
		return true, nil
	}
	if err := w.batch.flush(); err != nil {
		return false, err
	}
	// attach waits for the hub, which may be waiting for the disk.
	pos := w.pos
	return wait.Offload(ctx, stop, nil, func() (bool, error) { return !hub.attach(w, pos), nil }, nil)
}

// givePage delivers the changes of p, and closes it. whole is false if some were dropped. The next page is then only as
// large as the part that was delivered, so that a slow watcher reads a change just a few times.
func (w *Watcher) givePage(ctx, stop context.Context, p *page) (whole bool, err error) {
	hub, given := w.loop.hub, 0
	defer hub.backlog.close(p)
	for len(p.current.Events) > 0 {
		if err := ended(ctx, stop); err != nil {
			return false, err
		}
		given += int(sizeOf(&p.current)) - eventBytes*len(p.current.Events)
		if err := w.give(p.current); err != nil {
			return false, err
		}
		if !hub.backlog.advance(p) {
			w.window = min(given, w.window)
			return false, nil
		}
	}
	w.window = min(2*w.window, hub.limits.PageBytes)
	return true, nil
}

func (w *Watcher) reportDue() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.progress
}

// give delivers a change, unless the watcher has been stopped.
func (w *Watcher) give(c kv.Change) error {
	w.pos = c.Revision
	w.mu.Lock()
	stopped := w.stopped
	w.progress = w.progress && !c.Progress
	w.mu.Unlock()
	if stopped {
		return nil
	}
	err := w.deliver(c, nil)
	if w.due != nil {
		w.due.Reset(w.pace())
	}
	return err
}

// pace returns the time until the next progress report. If there are very many watchers, it is
// longer than the requested interval, so that the reports do not overload the member.
func (w *Watcher) pace() time.Duration {
	return max(w.o.Progress, time.Duration(w.loop.hub.Watchers())*progressCost)
}

// progressCost limits a member to 5,000 progress reports per second.
const progressCost = 200 * time.Microsecond
