package raftlog

import (
	"sort"
	"sync"
	"time"
)

// maxPins limits the number of pins. It far exceeds the number of members in a cluster. At the
// limit, a new pin replaces the one that has gone longest without progress.
const maxPins = 64

// pins contains the active pins, which limit how much of the log's beginning may be deleted.
type pins struct {
	mu sync.Mutex // protects the fields below and those of the pins
	// Invariant: while a pin is held, no entry at or above its index is deleted as part of a prefix.
	held map[*Pin]struct{}
	// floor is the index below which entries may have been deleted as part of a prefix.
	floor uint64
}

// Pin keeps a part of the log for a follower that is receiving a snapshot.
type Pin struct {
	guard    *Guard
	index    uint64
	bytes    int64     // how much of the log it may keep, even if GuardOptions.PinBytes is less
	progress time.Time // when it last showed progress
}

// Pin prevents the entries from index onwards from being deleted as part of a prefix. The
// protection ends on Release, or when the pin keeps more than GuardOptions.PinBytes (but see Allow)
// or has shown no progress for PinTimeout. These limits are checked whenever raft compacts its log.
// If some of the entries may already be gone, Pin returns false and protects nothing.
func (g *Guard) Pin(index uint64) (*Pin, bool) {
	g.pins.mu.Lock()
	defer g.pins.mu.Unlock()
	p := &Pin{guard: g, index: index, progress: time.Now()}
	if first, err := g.store.FirstIndex(); err != nil || index < max(first, g.pins.floor) {
		return p, false
	}
	if g.pins.held == nil {
		g.pins.held = make(map[*Pin]struct{})
	}
	if len(g.pins.held) >= maxPins {
		g.pins.loseLocked(g.pins.stalestLocked(), "too many followers")
	}
	g.pins.held[p] = struct{}{}
	return p, true
}

// Advance releases the entries below index. This counts as progress if index is higher than before.
func (p *Pin) Advance(index uint64) {
	p.guard.pins.mu.Lock()
	defer p.guard.pins.mu.Unlock()
	if index > p.index {
		p.index, p.progress = index, time.Now()
	}
}

// Touch reports any other progress, such as having sent part of the snapshot.
func (p *Pin) Touch() {
	p.guard.pins.mu.Lock()
	defer p.guard.pins.mu.Unlock()
	p.progress = time.Now()
}

// Allow lets the pin keep the given number of bytes of the log, even if GuardOptions.PinBytes is
// less. The larger a snapshot is, the more is written while it is being sent.
func (p *Pin) Allow(bytes int64) {
	p.guard.pins.mu.Lock()
	defer p.guard.pins.mu.Unlock()
	p.bytes = bytes
}

// Held returns true until the pin has been released or lost.
func (p *Pin) Held() bool {
	p.guard.pins.mu.Lock()
	defer p.guard.pins.mu.Unlock()
	_, held := p.guard.pins.held[p]
	return held
}

// Release ends the pin. It may be called more than once, and also after the pin has been lost.
func (p *Pin) Release() {
	p.guard.pins.mu.Lock()
	defer p.guard.pins.mu.Unlock()
	delete(p.guard.pins.held, p)
}

func (s *pins) stalestLocked() *Pin {
	var stalest *Pin
	for p := range s.held {
		if stalest == nil || p.progress.Before(stalest.progress) {
			stalest = p
		}
	}
	return stalest
}

func (s *pins) loseLocked(p *Pin, why string) {
	delete(s.held, p)
	p.guard.opts.Logger.Warn("raft log: stopped keeping entries for a follower or the archive", "index", p.index, "reason", why)
}

// BytesFrom calls the store's BytesFrom method (see [Log.BytesFrom]). It returns 0 if the store has
// no such method.
func (g *Guard) BytesFrom(index uint64) int64 {
	if g.sizer == nil {
		return 0
	}
	return g.sizer.BytesFrom(index)
}

// clamp returns the highest index that may be deleted when raft deletes the prefix from first to
// high. The result is below first if nothing may be deleted.
func (g *Guard) clamp(first, high uint64) uint64 {
	high = g.clampBytes(first, high)
	g.expirePins()
	return g.pins.beginTrim(high)
}

// beginTrim returns the highest index up to high that no pin protects. The caller may delete the entries up to it.
func (s *pins) beginTrim(high uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	high = s.unpinnedLocked(high)
	// Record this before the deletion, so that a concurrent Pin sees it.
	s.floor = max(s.floor, high+1)
	return high
}

func (s *pins) unpinnedLocked(high uint64) uint64 {
	for p := range s.held {
		if p.index <= high {
			high = max(p.index, 1) - 1
		}
	}
	return high
}

// clampBytes keeps the last TrailingBytes of the log. It uses binary search to find the highest
// index after which at least that much of the log remains.
func (g *Guard) clampBytes(first, high uint64) uint64 {
	if g.sizer == nil || g.opts.TrailingBytes < 0 {
		return high
	}
	n := sort.Search(int(high-first+1), func(i int) bool {
		return g.sizer.BytesFrom(first+uint64(i)+1) < g.opts.TrailingBytes
	})
	return first + uint64(n) - 1
}

// expirePins drops any pins that exceed their limits. It counts bytes without holding the mutex,
// because that may involve reading from disk.
func (g *Guard) expirePins() {
	g.pins.mu.Lock()
	indexes, limits := make(map[*Pin]uint64, len(g.pins.held)), make(map[*Pin]int64, len(g.pins.held))
	for p := range g.pins.held {
		indexes[p], limits[p] = p.index, max(p.bytes, g.opts.PinBytes)
	}
	g.pins.mu.Unlock()
	large := make(map[*Pin]bool)
	for p, index := range indexes {
		large[p] = g.opts.PinBytes > 0 && g.BytesFrom(index) > limits[p]
	}
	g.pins.mu.Lock()
	defer g.pins.mu.Unlock()
	for p, index := range indexes {
		if _, held := g.pins.held[p]; !held {
			continue
		}
		switch idle := time.Since(p.progress); {
		case large[p] && p.index == index:
			g.pins.loseLocked(p, "too many bytes")
		case g.opts.PinTimeout > 0 && idle > g.opts.PinTimeout:
			g.pins.loseLocked(p, "no progress")
		}
	}
}
