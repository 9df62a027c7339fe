package watch

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Source provides the history. *store.Store implements it.
type Source interface {
	Changes(q store.ChangesQuery) (store.ChangesPage, error)
	State() store.State
}

// Limits bound a hub's memory. Zero fields select the defaults.
type Limits struct {
	Watchers   int   // maximum number of watchers. Any others fail with ErrOverloaded. The default is 16,384
	QueueLen   int   // maximum number of queued changes per watcher. The default is 128
	QueueBytes int64 // total size of the events in all queues, with shared events counted once. The default is 64 MiB
	// PageEvents and PageBytes limit how much history a lagging watcher reads at a time. The hub reads
	// eight times as much. A single revision may exceed these limits. The defaults are 128 and 64 KiB.
	PageEvents, PageBytes int
	// BacklogBytes is the total size of the events that lagging watchers have read ahead. The default is 16 MiB.
	// Batches have a budget of the same size; see batchBytes.
	BacklogBytes int64
}

func (l Limits) withDefaults() Limits {
	def := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	def(&l.Watchers, 16<<10)
	def(&l.QueueLen, 128)
	def(&l.PageEvents, 128)
	def(&l.PageBytes, 64<<10)
	if l.QueueBytes == 0 {
		l.QueueBytes = 64 << 20
	}
	if l.BacklogBytes == 0 {
		l.BacklogBytes = 16 << 20
	}
	return l
}

// scanBytes limits how much of the index is examined per read, including changes that no watcher
// wants.
const scanBytes = 1 << 20

// query returns the query for the page that follows the given revision.
func (l *Limits) query(after kv.Revision, want func(store.IndexedChange) store.Wanted) store.ChangesQuery {
	return store.ChangesQuery{After: after, MaxEvents: l.PageEvents, MaxBytes: l.PageBytes, MaxScanned: scanBytes, Want: want}
}

// Hub delivers changes to the attached watchers. It is safe for concurrent use.
type Hub struct {
	src    Source
	limits Limits
	wake   chan struct{} // receives a value when there may be work to do; capacity 1

	backlog backlog

	watchers atomic.Int64  // total number of watchers
	attached atomic.Int64  // copy of len(members), for code that must not wait for mu
	demoted  atomic.Uint64 // how often a watcher has fallen behind because of a full queue
	bytes    atomic.Int64  // size of the events in all queues
	examined atomic.Int64  // events of large changes that watchers have looked at; tests count them

	// mu protects the fields below. The hub holds it while processing a page, so that a watcher that
	// attaches at that moment receives either the whole page or none of it.
	mu sync.Mutex
	// All attached watchers have received everything up to at, which is undefined while no watcher is
	// attached.
	at       kv.Revision
	members  map[*Watcher]struct{}
	audience audience
	ended    bool // no more watchers can attach

	// requests lets watchers make requests without waiting for mu. gone lists the watchers that have
	// ended. asks lists those that want a progress report. Each list contains a watcher at most once.
	requests struct {
		sync.Mutex
		gone, asks []*Watcher
	}
}

// NewHub returns a hub that reads its history from src. It does nothing until Run is called.
func NewHub(src Source, l Limits) *Hub {
	l = l.withDefaults()
	return &Hub{src: src, limits: l, wake: make(chan struct{}, 1), members: map[*Watcher]struct{}{},
		backlog: backlog{limit: l.BacklogBytes, slots: make(chan struct{}, maxReads)}}
}

// Published tells the hub that the history has grown. It does not block.
func (h *Hub) Published() {
	if h.attached.Load() > 0 {
		h.nudge()
	}
}

func (h *Hub) nudge() {
	wait.Wake(h.wake)
}

// Watchers returns the number of watchers.
func (h *Hub) Watchers() int { return int(h.watchers.Load()) }

// Demotions returns how often a watcher has fallen behind because of a full queue.
func (h *Hub) Demotions() uint64 { return h.demoted.Load() }

// Run delivers changes to the watchers until ctx is done. It sleeps while no watcher is attached.
func (h *Hub) Run(ctx context.Context) {
	defer h.end()
	for {
		select {
		case <-h.wake:
		case <-ctx.Done():
			return
		}
		for h.step() && ctx.Err() == nil {
		}
	}
}

func (h *Hub) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = true
	for w := range h.members {
		h.detachLocked(w, h.at)
	}
}

// step reads one page and distributes it. It returns true if there is more to read.
func (h *Hub) step() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	asks := h.takeLocked()
	if len(h.members) == 0 {
		return false
	}
	m := matches{hub: h}
	q := h.limits.query(h.at, m.want)
	q.MaxEvents, q.MaxBytes, q.Compacted = 8*q.MaxEvents, 8*q.MaxBytes, true
	page, err := h.src.Changes(q)
	if err != nil {
		// The history was compacted or damaged, or the store was closed. Each watcher will see the error
		// when it reads the history itself.
		for w := range h.members {
			h.detachLocked(w, h.at)
		}
		return false
	}
	for _, c := range page.Changes {
		h.dealLocked(c, m.of[c.Revision])
	}
	h.at = page.Through
	for _, w := range asks {
		// If the queue is full, there are events to deliver, so a progress report is unnecessary.
		w.push(&shared{Change: kv.Change{Revision: max(h.at, w.after), Progress: true}, hub: h})
	}
	return page.Through < page.Newest
}

// takeLocked detaches watchers that have ended, and returns those that have requested a progress
// report.
func (h *Hub) takeLocked() (asks []*Watcher) {
	h.requests.Lock()
	gone := h.requests.gone
	asks, h.requests.gone, h.requests.asks = h.requests.asks, nil, nil
	for _, w := range asks {
		w.asked = false
	}
	h.requests.Unlock()
	for _, w := range gone {
		if _, ok := h.members[w]; ok {
			h.detachLocked(w, h.at)
		}
	}
	return asks
}

// ask asks the hub to put a progress report into the watcher's queue.
func (h *Hub) ask(w *Watcher) {
	h.requests.Lock()
	if !w.asked {
		w.asked = true
		h.requests.asks = append(h.requests.asks, w)
	}
	h.requests.Unlock()
	h.nudge()
}

// matches records which watchers want which changes on a page.
type matches struct {
	hub *Hub
	of  map[kv.Revision][]*Watcher
}

func (m *matches) want(c store.IndexedChange) store.Wanted {
	want := store.Skip
	m.hub.audience.each(c.Kind, c.Key, func(w *Watcher) {
		if c.Revision <= w.after || !w.o.Wants(c.Kind) {
			return
		}
		want = max(want, w.o.wanted())
		if w.marked != c.Revision { // add each watcher only once per revision
			w.marked = c.Revision
			if m.of == nil {
				m.of = map[kv.Revision][]*Watcher{}
			}
			m.of[c.Revision] = append(m.of[c.Revision], w)
		}
	})
	return want
}

// dealLocked puts a change into the queues of all watchers that want at least one of its events.
func (h *Hub) dealLocked(c kv.Change, to []*Watcher) {
	s := &shared{Change: c, size: sizeOf(&c), common: len(to) > 1, hub: h}
	s.refs.Store(1) // this function's own reference
	fits := h.bytes.Add(s.size) <= h.limits.QueueBytes
	for _, w := range to {
		if _, ok := h.members[w]; ok && (!fits || !w.push(s)) && h.detachLocked(w, c.Revision-1) {
			h.demoted.Add(1)
		}
	}
	s.release()
}

// attach attaches w, which has received everything up to pos. It returns false if the hub is
// already past pos, in which case w must read more history first.
func (h *Hub) attach(w *Watcher, pos kv.Revision) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.ended || len(h.members) > 0 && pos < h.at:
		return false
	case len(h.members) == 0:
		h.at = pos
	}
	ok, progress := w.begin()
	if !ok {
		return false
	}
	if progress {
		h.ask(w)
	}
	w.after, w.marked = pos, 0
	h.members[w] = struct{}{}
	h.attached.Store(int64(len(h.members)))
	h.audience.of(w).add(w)
	h.nudge() // the hub may not have been notified of changes since w's last read
	return true
}

// detachLocked detaches w, which has received everything up to at. It returns false if w has
// already ended.
func (h *Hub) detachLocked(w *Watcher, at kv.Revision) bool {
	delete(h.members, w)
	h.attached.Store(int64(len(h.members)))
	h.audience.of(w).remove(w)
	return w.drop(max(at, w.after), false)
}

// enter counts a new watcher, and refuses it if there are too many.
func (h *Hub) enter() error {
	if n := h.watchers.Add(1); n > int64(h.limits.Watchers) {
		h.watchers.Add(-1)
		return fmt.Errorf("%w: there are already %d watchers, which is the limit", kv.ErrOverloaded, n-1)
	}
	return nil
}

// leave is called when w has ended. It does not wait for the hub, which may be busy reading.
func (h *Hub) leave(w *Watcher) {
	h.watchers.Add(-1)
	if w.drop(0, true) { // w was attached, so the hub has to remove it
		h.requests.Lock()
		h.requests.gone = append(h.requests.gone, w)
		h.requests.Unlock()
		h.nudge()
	}
}
