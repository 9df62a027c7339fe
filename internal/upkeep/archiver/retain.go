package archiver

import (
	"context"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/store/raftlog"
)

// logRetainer keeps raft from truncating the log entries that the archive lacks. It releases them
// when they exceed a limit or take a third of the available disk space, because the archive must
// never stop the store.
type logRetainer struct {
	log       *raftlog.Guard
	freeSpace func() int64
	truncate  func()
	applied   func() int64 // returns the bytes of log applied since Open
	limit     int64

	mu    sync.Mutex // protects the fields below
	index uint64
	// appliedAtIndex is the result of applied when index was set. Not every log store knows its
	// size, so the pin's own limit is not enough.
	appliedAtIndex int64
	extra          int64
	pin            *raftlog.Pin
}

// setExtraBytes lets the retained log exceed the limit by extra bytes. The larger a base backup is,
// the more log is written during its upload.
func (h *logRetainer) setExtraBytes(extra int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.extra = extra
}

// retainFrom keeps the log entries from index on, unless it has already been called with a higher
// index.
func (h *logRetainer) retainFrom(index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if index > h.index {
		h.index, h.appliedAtIndex = index, h.applied()
	}
	switch held := h.applied() - h.appliedAtIndex; {
	case held >= h.freeSpace()/2 || held > h.limit+h.extra:
		if h.pin != nil && h.pin.Held() {
			h.pin.Release()
			h.truncate() // if the full disk already blocks writes, nothing else would trigger a truncation
		}
		return
	case h.pin == nil || !h.pin.Held():
		h.pin, _ = h.log.Pin(h.index) // if the entries are truncated already, the leader notices the gap
	}
	h.pin.Allow(h.limit + h.extra)
	h.pin.Advance(h.index)
	h.pin.Touch()
}

// run renews the pin on the log every second, so that it does not expire while a call to the bucket
// hangs.
func (h *logRetainer) run(ctx context.Context) {
	for ; ctx.Err() == nil; wait.Pause(ctx, nil, time.Second) {
		h.retainFrom(0)
	}
}
