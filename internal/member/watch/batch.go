package watch

import (
	"context"

	"github.com/replkv/replkv/kv"
)

// maxBatchBytes keeps a batch small enough for one message to a client.
const maxBatchBytes = 28 << 10

// batchBytes limits the size of a batch with several changes. Each watcher whose caller is blocked
// holds a batch, so the watchers divide a budget. A watcher may hold minLent bytes of its own anyway.
func (h *Hub) batchBytes() int64 {
	share := h.limits.BacklogBytes / max(1, h.watchers.Load())
	return min(max(share, minLent), maxBatchBytes)
}

// WatchBatches is like Watch, but passes changes that are already waiting to yield together. It
// never waits for a further change. A batch is not empty. A progress report, or a change of more than
// batchBytes, is a batch of its own.
func (h *Hub) WatchBatches(ctx, stop context.Context, o Options, yield func([]kv.Change) bool) error {
	l := h.NewLoop()
	b := &batch{hub: h, yield: yield}
	w, err := l.Add(o, b.add)
	if err != nil {
		return err
	}
	w.batch = b
	err = l.Run(ctx, stop)
	if err == errEnough || b.flush() == errEnough { // the changes before an error come first
		return nil
	}
	return err
}

// batch collects a watcher's changes. The watcher flushes it before it waits for the hub or the disk.
type batch struct {
	hub     *Hub
	yield   func([]kv.Change) bool
	changes []kv.Change
	size    int64 // of changes
}

// add is the watcher's deliver function.
func (b *batch) add(c kv.Change, err error) error {
	if err != nil {
		return err
	}
	size := sizeOf(&c)
	limit := b.hub.batchBytes()
	if c.Progress || b.size+size > limit {
		if err := b.flush(); err != nil {
			return err
		}
	}
	b.changes = append(b.changes, c)
	b.size += size
	if c.Progress || b.size >= limit {
		return b.flush()
	}
	return nil
}

// flush yields the changes, if there are any. b may be nil.
func (b *batch) flush() error {
	if b == nil || len(b.changes) == 0 {
		return nil
	}
	more := b.yield(b.changes)
	b.changes = nil
	b.size = 0
	if !more {
		return errEnough
	}
	return nil
}
