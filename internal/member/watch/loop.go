package watch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// Loop runs many watchers on one goroutine, so that idle watchers do not each need their own.
type Loop struct {
	hub   *Hub
	ready chan struct{} // receives a value when todo is not empty; capacity 1

	mu       sync.Mutex // protects the fields below; a watcher's mutex must be locked first
	todo     []*Watcher // watchers that may have something to deliver or to read
	watchers map[*Watcher]struct{}
	ended    bool
}

// NewLoop returns a loop without watchers.
func (h *Hub) NewLoop() *Loop {
	return &Loop{hub: h, ready: make(chan struct{}, 1), watchers: map[*Watcher]struct{}{}}
}

// Add starts a watcher. Run then calls deliver for each change after o.After that matches o, in
// order. If the history cannot be read, for example because it was compacted, deliver is called
// with the error and the watcher ends. If deliver returns an error, Run stops and returns it.
func (l *Loop) Add(o Options, deliver func(kv.Change, error) error) (*Watcher, error) {
	if err := l.hub.enter(); err != nil {
		return nil, err
	}
	w := &Watcher{loop: l, o: o, pos: o.After, window: l.hub.limits.PageBytes, deliver: deliver}
	l.mu.Lock()
	if o.Progress > 0 {
		w.due = time.AfterFunc(w.pace(), w.periodic)
	}
	l.watchers[w] = struct{}{}
	ended := l.ended
	l.mu.Unlock()
	if ended {
		w.Stop()
	} else {
		l.list(w)
	}
	return w, nil
}

// Stop ends the watcher. It does not wait for a call to deliver that is already in progress.
func (w *Watcher) Stop() {
	l := w.loop
	l.mu.Lock()
	_, ok := l.watchers[w]
	delete(l.watchers, w)
	l.mu.Unlock()
	if !ok {
		return
	}
	if w.due != nil {
		w.due.Stop()
	}
	l.hub.leave(w)
}

// list adds a watcher to todo.
func (l *Loop) list(w *Watcher) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.listed {
		return
	}
	w.listed = true
	l.todo = append(l.todo, w)
	wait.Wake(l.ready)
}

// take removes and returns all watchers in todo.
func (l *Loop) take() []*Watcher {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.todo
	l.todo = nil
	for _, w := range all {
		w.listed = false
	}
	return all
}

// Run delivers changes until one of the contexts is done. It then stops all watchers and returns
// the cause.
func (l *Loop) Run(ctx, stop context.Context) error {
	defer l.end()
	for {
		select {
		case <-l.ready:
		case <-ctx.Done():
		case <-stop.Done():
		}
		for _, w := range l.take() {
			if err := ended(ctx, stop); err != nil {
				return err
			}
			more, err := w.step(ctx, stop)
			if err != nil {
				return err
			}
			if more {
				l.list(w)
			}
		}
		if err := ended(ctx, stop); err != nil {
			return err
		}
	}
}

func (l *Loop) end() {
	l.mu.Lock()
	l.ended = true
	all := slices.Collect(maps.Keys(l.watchers))
	l.mu.Unlock()
	for _, w := range all {
		w.Stop()
	}
}

// ended returns the cause if one of the contexts is done, and nil otherwise.
func ended(ctx, stop context.Context) error {
	if ctx.Err() != nil {
		return kv.Ended(ctx)
	}
	return context.Cause(stop)
}

// errEnough ends a Watch whose caller does not want any more changes.
var errEnough = errors.New("stop reading changes")

// Watch calls yield for each change after o.After that matches o, in order. It returns nil if yield
// returns false, the cause if one of the contexts is done, and an error if the history cannot be
// read, for example because it was compacted.
func (h *Hub) Watch(ctx, stop context.Context, o Options, yield func(kv.Change) bool) error {
	l := h.NewLoop()
	_, err := l.Add(o, func(c kv.Change, err error) error {
		if err == nil && !yield(c) {
			err = errEnough
		}
		return err
	})
	if err == nil {
		err = l.Run(ctx, stop)
	}
	if err == errEnough {
		return nil
	}
	return err
}
