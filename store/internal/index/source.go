package index

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// Source is where reads find the newest versions of keys.
type Source struct {
	x *Index
	// snap, if set, is read instead of the engine and its memory. It contains the rows of all keys.
	snap *pebble.Snapshot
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

// Newest returns the newest version of key.
func (s Source) Newest(key []byte) (row.Version, error) {
	if s.snap != nil {
		return row.ReadNewest(s.snap, key)
	}
	return s.x.Newest(key)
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
