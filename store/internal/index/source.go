package index

import (
	"hash/maphash"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// Source is what a read uses to find the newest versions of keys: either the live index with its
// cache, or a Pebble snapshot.
type Source struct {
	x *Index
	// snap, if set, is read instead of the live database and the cache. It contains the index rows
	// of all keys.
	snap   *pebble.Snapshot
	layout *row.Layout // the list of sorted runs in snap
}

// Source returns a source that reads the live database and the index's cache.
func (x *Index) Source() Source { return Source{x: x} }

// Reader returns the Pebble snapshot or database that the source reads.
func (s Source) Reader() pebble.Reader {
	if s.snap != nil {
		return s.snap
	}
	return s.x.db
}

// Layout returns the list of sorted runs, which says where the values of old revisions are stored.
// Background work may outdate it, unless the source is a snapshot.
func (s Source) Layout() *row.Layout {
	if s.snap != nil {
		return s.layout
	}
	return s.x.layout.Load()
}

// Changes returns a reader for the stored values of key versions. The caller must close it.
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

// Values fills in the missing values of items from the cache, where it has them. It calls took with
// the size of each value that it fills in, and stops if took returns false.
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
