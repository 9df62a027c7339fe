package timeline

import (
	"context"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/consensus"
	"github.com/replkv/replkv/store/raftlog"
)

// hold keeps the entries that the archive lacks from being deleted. It gives up when they exceed a limit or
// the disk is nearly full, because the archive must never stop the store.
type hold struct {
	log      *raftlog.Guard
	diskFull func() bool
	applied  func() int64 // bytes since Open
	limit    int64

	mu    sync.Mutex // protects the fields below
	index uint64
	until int64 // of applied; not every log knows its size, so the pin's own limit is not enough
	extra int64
	pin   *raftlog.Pin
}

// from keeps the entries from index on, which may exceed the limit by extra bytes.
func (h *hold) from(index uint64, extra int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if index > h.index || extra > 0 {
		h.index, h.extra, h.until = max(index, h.index), extra, h.applied()+h.limit+extra
	}
	switch {
	case h.diskFull() || h.applied() > h.until:
		if h.pin != nil {
			h.pin.Release()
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
	for ; ctx.Err() == nil; consensus.Pause(ctx, nil, time.Second) {
		h.from(0, 0)
	}
}
