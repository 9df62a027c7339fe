package store

import (
	"math"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
)

// This file has the reads that use only the memory, so that their caller never waits for the disk.
// If ok is false, the ordinary read has the answer or the error. They take no reference to the
// engine, because the last one would close it.

// GetCached is like Get. It copies no value above maxValue bytes.
func (s *Store) GetCached(key string, rev kv.Revision, maxValue int) (item kv.Item, ok bool, err error) {
	e, err := s.engine()
	switch {
	case err != nil && rev == 0:
		return item, true, err
	case err != nil:
		return item, false, nil
	case rev == 0:
		return e.index.GetCached(key, math.MaxUint64, maxValue)
	}
	return e.index.GetCachedAt(key, rev, maxValue)
}

// ScanCached is like Scan. It copies no value above maxValue bytes.
func (s *Store) ScanCached(r kv.Range, p Page, maxValue int) (_ index.CachedPage, ok bool) {
	e, err := s.engine()
	if err != nil {
		return index.CachedPage{}, false
	}
	return e.scanCached(r, p, maxValue)
}

// scanCached trusts no range of a damaged state. Scrub drops them before it clears the damage.
func (e *database) scanCached(r kv.Range, p Page, maxValue int) (_ index.CachedPage, ok bool) {
	if e.damage.Load() != nil || e.refusal.Load() != nil || e.HasFailed() {
		return index.CachedPage{}, false
	}
	return e.index.ScanCached(r, index.Page(p), maxValue)
}

// GetCached is like Get.
func (v *View) GetCached(key string) (item kv.Item, ok bool, err error) {
	if !v.mu.TryLock() { // another read may be waiting for the disk
		return item, false, nil
	}
	defer v.mu.Unlock()
	if v.e == nil || v.e.refusal.Load() != nil {
		return item, false, nil
	}
	return v.e.index.GetHeld(&v.hold, key, uint64(v.rev))
}

// ScanCached is like Scan.
func (v *View) ScanCached(r kv.Range, p Page) (_ index.CachedPage, ok bool) {
	if !v.mu.TryLock() {
		return index.CachedPage{}, false
	}
	defer v.mu.Unlock()
	if v.e == nil {
		return index.CachedPage{}, false
	}
	p.Revision = v.rev
	return v.e.scanCached(r, p, math.MaxInt)
}
