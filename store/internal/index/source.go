package index

import (
	"hash/maphash"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// Source is where reads find the newest versions of keys.
type Source struct {
	x *Index
	// snap, if set, is read instead of the engine and its memory. It contains the rows of all keys.
	snap   *pebble.Snapshot
	layout *row.Layout // of snap
}

// Source returns the source that reads the engine and its memory.
func (x *Index) Source() Source { return Source{x: x} }

// Reader returns where the rows of changes are read from.
func (s Source) Reader() pebble.Reader {
	if s.snap != nil {
		return s.snap
	}
	return s.x.db
}

// Layout returns where the changes probably are.
func (s Source) Layout() *row.Layout {
	if s.snap != nil {
		return s.layout
	}
	return s.x.layout.Load()
}

// Changes returns a reader of values, which the caller must close.
func (s Source) Changes() row.ChangeReader {
	return row.ChangeReader{From: s.Reader(), Layout: s.Layout()}
}

// Newest returns the newest version of key.
func (s Source) Newest(key []byte) (row.Version, error) {
	if s.snap != nil {
		return row.ReadNewest(s.snap, key)
	}
	return s.x.Newest(key)
}

// Values gives each item without a value the one that is in memory, if there is one. It calls took with the size of that
// value, and ends if took returns false.
func (s Source) Values(items []kv.Item, took func(bytes int) bool) {
	m := &s.x.mu
	m.RLock()
	defer m.RUnlock()
	for part := range slices.Chunk(items, PreloadKeys) {
		m.preload(len(part), func(i int) uint64 { return maphash.String(m.seed, part[i].Key) })
		for i := range part {
			item := &part[i]
			r := m.find([]byte(item.Key))
			if item.Value != nil || r.value() == nil || r.mod() != uint64(item.ModRevision) {
				continue
			}
			if item.Value = row.Clone(r.value()); !took(len(item.Value)) {
				return
			}
		}
	}
}

// Value returns the value that key was set to at revision mod, or nil if it is not in memory.
func (s Source) Value(key []byte, mod uint64) []byte { return s.x.value(key, mod) }

// Get returns the item stored under key at revision rev.
func (s Source) Get(key string, rev uint64) (kv.Item, error) {
	if s.snap == nil {
		return s.x.Get(key, rev)
	}
	newest, err := s.Newest([]byte(key))
	if err != nil {
		return kv.Item{}, err
	}
	return row.ItemAt(s.snap, key, newest, rev)
}

// A Filler caches the values that a walk has read, as long as there is plenty of room. So a walk over a large range does not
// push out the keys that are in use.
type Filler struct {
	x         *Index // nil for a snapshot
	rotations int
}

// Filler returns a filler for the walks that begin afterwards.
func (s Source) Filler() Filler {
	if s.snap != nil {
		return Filler{}
	}
	s.x.mu.RLock()
	defer s.x.mu.RUnlock()
	return Filler{s.x, s.x.mu.rotations}
}

// Offer offers the value of a version that the walk has returned.
func (f Filler) Offer(key string, v *row.Version, value []byte) {
	if f.x == nil || !f.x.mu.TryLock() {
		return
	}
	defer f.x.mu.Unlock()
	if f.x.mu.roomy() {
		f.x.readLocked(key, v, value, f.rotations)
	}
	if f.x.mu.full() {
		f.x.full()
	}
}
