package main

import (
	"bytes"
	"errors"
	"iter"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	group "github.com/replkv/replkv/bench/single"
)

// embeddedStore implements the Store of the group single.
type embeddedStore struct{ db *pebble.DB }

func openEmbedded(dir string) (group.Store, error) {
	opts := &pebble.Options{FormatMajorVersion: pebble.FormatNewest, CacheSize: 256 << 20, MemTableSize: 32 << 20, Logger: quiet{}}
	opts.Levels[0].FilterPolicy = bloom.FilterPolicy(10) // the other levels inherit it
	db, err := pebble.Open(dir, opts)
	return embeddedStore{db}, err
}

func (s embeddedStore) Set(key string, value []byte) error {
	return s.db.Set([]byte(key), value, pebble.Sync)
}

func (s embeddedStore) Load(items iter.Seq2[string, []byte]) error {
	for key, value := range items {
		if err := s.db.Set([]byte(key), value, pebble.NoSync); err != nil {
			return err
		}
	}
	return s.db.Flush()
}

func (s embeddedStore) Get(key string) ([]byte, error) { return copyOf(s.db, key) }

func copyOf(r pebble.Reader, key string) ([]byte, error) {
	value, closer, err := r.Get([]byte(key))
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	value = bytes.Clone(value)
	return value, closer.Close()
}

func (s embeddedStore) View(keys []string, visit group.Visit) error {
	snapshot := s.db.NewSnapshot()
	defer snapshot.Close()
	for _, key := range keys {
		value, err := copyOf(snapshot, key)
		if err != nil {
			return err
		}
		visit(key, value)
	}
	return nil
}

func (s embeddedStore) Scan(from string, n int, visit group.Visit) error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte(from)})
	if err != nil {
		return err
	}
	for it.First(); n > 0 && it.Valid(); n-- {
		visit(string(it.Key()), bytes.Clone(it.Value()))
		it.Next()
	}
	return it.Close()
}

func (s embeddedStore) Close() error { return s.db.Close() }
