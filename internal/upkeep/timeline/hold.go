package timeline

import (
	"context"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/store/raftlog"
)

// hold keeps the entries that the archive lacks from being deleted. It gives up when they exceed a limit or
// take a third of the room on the disk, because the archive must never stop the store.
type hold struct {
	log      *raftlog.Guard
	room     func() int64
	truncate func()
	applied  func() int64 // bytes since Open
	limit    int64

	mu    sync.Mutex // protects the fields below
	index uint64
	since int64 // applied when index was set; not every log knows its size, so the pin's own limit is not enough
	extra int64
	pin   *raftlog.Pin
}

// allow raises the limit by extra bytes. The larger a base is, the more is written while it is uploaded.
func (h *hold) allow(extra int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.extra = extra
}

// from keeps the entries from index on, unless it has already been called with a higher one.
func (h *hold) from(index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if index > h.index {
		h.index, h.since = index, h.applied()
	}
	switch held := h.applied() - h.since; {
	case held >= h.room()/2 || held > h.limit+h.extra:
		if h.pin != nil && h.pin.Held() {
			h.pin.Release()
			h.truncate() // if writes are refused already, nothing else would
		}
		return
	case h.pin == nil || !h.pin.Held():
		h.pin, _ = h.log.Pin(h.index) // if the entries are gone, the leader notices the gap
	}
	h.pin.Allow(h.limit + h.extra)
	h.pin.Advance(h.index)
	h.pin.Touch()
}

// run keeps the pin alive, also while a call to the bucket hangs.
func (h *hold) run(ctx context.Context) {
	for ; ctx.Err() == nil; wait.Pause(ctx, nil, time.Second) {
		h.from(0)
	}
}
