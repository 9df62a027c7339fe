package store

import (
	"context"
	"math"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/index"
)

// This file lets callers ask the janitor to remove history and to free disk space.

// Reclaim frees disk space until at most 1/part of the state is garbage. The store does this by
// itself for a part of 2, so Reclaim is needed only if space is short. If part is 0, Reclaim
// removes all compacted history, and also waits for the files to be deleted. If there is too little
// space for the copies that this takes, the error says why.
func (s *Store) Reclaim(ctx context.Context, part int) error {
	return s.janitor.ask(ctx, func(ctx context.Context, e *database) error { return e.index.Reclaim(ctx, part) })
}

// Swept returns the revision up to which this member has removed history. It never exceeds the
// compacted revision. After a restart, it is 0 until the first removal.
func (s *Store) Swept() kv.Revision {
	if e := s.eng.Load(); e != nil {
		return e.index.Swept()
	}
	return 0
}

// SetFreeBytes tells the store by how many bytes its files can grow before writes must be refused.
// Moving values into key order needs some space for a while, and waits if there is too little.
// Without a call, there is no limit.
func (s *Store) SetFreeBytes(bytes int64) {
	size, _ := s.Size() // it fails only if the store does no more work
	s.maxBytes.Store(new(min(bytes, math.MaxInt64-size) + size))
}

// space gathers the facts for the rule that limits copies.
func (s *Store) space(e *database, opened time.Time) index.Space {
	r := index.Space{Quota: math.MaxInt64, Spare: math.MaxInt64, Free: math.MaxInt64, Uptime: math.MaxInt64}
	s.mu.Lock()
	r.Linked = s.mu.checkpoints > 0
	s.mu.Unlock()
	if maxBytes := s.maxBytes.Load(); maxBytes != nil {
		r.Quota = *maxBytes - e.Size()
	}
	own := s.opts.Limits
	if own == nil {
		r.Spare = r.Quota // SetFreeBytes does not say which of the two it means
		return r
	}
	r.Uptime = time.Since(opened)
	if own.Quota > 0 {
		r.Quota = min(r.Quota, own.Quota-e.Size())
	}
	if bytes := diskOf(s.opts.FS, s.dir); bytes.Total > 0 {
		free := bytes.Free - own.Promised.Load()
		r.Free, r.Spare = free-e.Unflushed()-disk.LastMargin, free-disk.Reserve(bytes.Total)
	}
	return r
}

func diskOf(fs disk.FS, dir string) disk.Limit {
	bytes, _ := disk.Limits(fs, dir)
	return bytes
}

// freeOn returns the free bytes of a disk, or more than anything needs if they are unknown.
func freeOn(fs disk.FS, dir string) int64 {
	if bytes := diskOf(fs, dir); bytes.Total > 0 {
		return bytes.Free
	}
	return math.MaxInt64
}

// Unflushed returns about how much the store has yet to write for the entries that it has applied.
func (s *Store) Unflushed() int64 {
	if e := s.eng.Load(); e != nil {
		return e.Unflushed()
	}
	return 0
}
