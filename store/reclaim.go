package store

import (
	"context"
	"math"

	"github.com/replkv/replkv/kv"
)

// This file lets callers ask the janitor to remove history and to free disk space.

// Reclaim frees disk space until at most 1/part of the state is garbage. The store does this by itself for
// a part of 2, so Reclaim is needed only if space is short. If part is 0, Reclaim removes all compacted
// history, and also waits for the files to be deleted.
func (s *Store) Reclaim(ctx context.Context, part int) error {
	return s.janitor.ask(ctx, func(ctx context.Context, e *database) error { return e.index.Reclaim(ctx, part) })
}

// Sweep immediately removes all compacted history, and returns once it has been removed.
func (s *Store) Sweep() error {
	return s.janitor.ask(context.Background(), func(ctx context.Context, e *database) error { return e.index.Sweep(ctx) })
}

// Swept returns the revision up to which this member has removed history. It never exceeds the
// compacted revision. After a restart, it is 0 until the first removal.
func (s *Store) Swept() kv.Revision {
	if e := s.eng.Load(); e != nil {
		return e.index.Swept()
	}
	return 0
}

// SetRoom tells the store by how many bytes its files can grow before writes must be refused. Moving values into key order
// needs some space for a while, and waits if there is too little. Without a call, there is no limit.
func (s *Store) SetRoom(bytes int64) {
	size, _ := s.Size() // it fails only if the store does no more work
	s.mostBytes.Store(new(min(bytes, math.MaxInt64-size) + size))
}

// room returns what is left of the room for an engine.
func (s *Store) room(e *database) int64 {
	if most := s.mostBytes.Load(); most != nil {
		return *most - e.Size()
	}
	return math.MaxInt64
}
