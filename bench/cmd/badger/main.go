// Command badger serves the group single, with Badger's default settings and SyncWrites.
package main

import (
	"errors"
	"iter"
	"log"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/replkv/replkv/bench/single"
)

func main() {
	if !single.Requested() {
		log.Fatal("use: go -C bench run . single")
	}
	single.Serve(func(dir string) (single.Store, error) {
		db, err := badger.Open(badger.DefaultOptions(dir).WithLogger(nil).WithSyncWrites(true))
		return store{db}, err
	})
}

type store struct{ *badger.DB }

func (s store) Set(key string, value []byte) error {
	return s.Update(func(tx *badger.Txn) error { return tx.Set([]byte(key), value) })
}

func (s store) SetTTL(key string, value []byte, ttl time.Duration) error {
	return s.Update(func(tx *badger.Txn) error { return tx.SetEntry(badger.NewEntry([]byte(key), value).WithTTL(ttl)) })
}

func (s store) Load(items iter.Seq2[string, []byte]) error {
	batch := s.NewWriteBatch()
	defer batch.Cancel()
	for key, value := range items {
		if err := batch.Set([]byte(key), value); err != nil {
			return err
		}
	}
	return errors.Join(batch.Flush(), s.Flatten(1))
}

func (s store) Get(key string) (value []byte, err error) {
	if err = s.View([]string{key}, func(_ string, v []byte) { value = v }); errors.Is(err, badger.ErrKeyNotFound) {
		return nil, nil
	}
	return value, err
}

func (s store) View(keys []string, visit single.Visit) error {
	return s.DB.View(func(tx *badger.Txn) error {
		for _, key := range keys {
			item, err := tx.Get([]byte(key))
			if err == nil {
				err = visitCopy(key, item, visit)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func visitCopy(key string, item *badger.Item, visit single.Visit) error {
	value, err := item.ValueCopy(nil)
	visit(key, value)
	return err
}

// Scan prefetches no values. That would only slow it down, because small ones are stored with their
// keys.
func (s store) Scan(from string, n int, visit single.Visit) error {
	return s.DB.View(func(tx *badger.Txn) (err error) {
		it := tx.NewIterator(badger.IteratorOptions{})
		defer it.Close()
		for it.Seek([]byte(from)); n > 0 && it.Valid() && err == nil; n-- {
			err = visitCopy(string(it.Item().Key()), it.Item(), visit)
			it.Next()
		}
		return err
	})
}
