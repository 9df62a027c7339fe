package main

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/replkv/replkv"
	group "github.com/replkv/replkv/bench/single"
	"github.com/replkv/replkv/kv"
)

// sortingDelay is long enough for an idle store to begin sorting the values whose history has been
// compacted.
const sortingDelay = 30 * time.Second

// embeddedStore implements the Store of the group single, with the settings of the README's first
// program.
type embeddedStore struct{ db *replkv.DB }

func openEmbedded(dir string) (group.Store, error) {
	db, err := replkv.Open(replkv.Config{Dir: dir})
	return embeddedStore{db}, err
}

func (s embeddedStore) Set(key string, value []byte) error {
	_, err := s.db.Set(context.Background(), key, value)
	return err
}

// Load compacts the history, as the store itself would after ten minutes.
func (s embeddedStore) Load(items iter.Seq2[string, []byte]) error {
	ctx := context.Background()
	w := kv.NewBulkWriter(ctx, s.db)
	for key, value := range items {
		if err := w.Set(key, value); err != nil {
			return err
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	defer time.Sleep(sortingDelay)
	return single{db: s.db}.Compact(ctx)
}

func (s embeddedStore) Get(key string) ([]byte, error) {
	item, err := s.db.Get(context.Background(), key)
	if errors.Is(err, replkv.ErrNotFound) {
		return nil, nil
	}
	return item.Value, err
}

func (s embeddedStore) View(keys []string, visit group.Visit) error {
	return s.db.View(context.Background(), func(tx *replkv.ReadTx) error {
		for _, key := range keys {
			item, err := tx.Get(key)
			if err != nil {
				return err
			}
			visit(key, item.Value)
		}
		return nil
	})
}

func (s embeddedStore) Scan(from string, n int, visit group.Visit) error {
	for item, err := range s.db.Scan(context.Background(), kv.From(from), kv.Limit(n)) {
		if err != nil {
			return err
		}
		visit(item.Key, item.Value)
	}
	return nil
}

func (s embeddedStore) Close() error { return s.db.Close() }
