// Command bbolt serves the group single, with bbolt's default settings.
package main

import (
	"bytes"
	"errors"
	"iter"
	"log"
	"maps"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/replkv/replkv/bench/single"
)

func main() {
	if !single.Requested() {
		log.Fatal("use: go -C bench run . single")
	}
	single.Serve(func(dir string) (single.Store, error) {
		db, err := bbolt.Open(filepath.Join(dir, "bolt.db"), 0o600, nil)
		return store{db}, err
	})
}

var bucket = []byte("records")

type store struct{ *bbolt.DB }

// commit writes in the order of the keys, which bbolt needs to be quick.
func (s store) commit(items map[string][]byte) error {
	return s.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(bucket)
		if err != nil {
			return err
		}
		for _, key := range slices.Sorted(maps.Keys(items)) {
			err = errors.Join(err, b.Put([]byte(key), items[key]))
		}
		return err
	})
}

func (s store) Set(key string, value []byte) error { return s.commit(map[string][]byte{key: value}) }

func (s store) Load(items iter.Seq2[string, []byte]) (err error) {
	batch := map[string][]byte{}
	for key, value := range items {
		if batch[key] = value; len(batch) == 100_000 {
			err = errors.Join(err, s.commit(batch))
			clear(batch)
		}
	}
	return errors.Join(err, s.commit(batch))
}

func (s store) Get(key string) (value []byte, err error) {
	err = s.DB.View(func(tx *bbolt.Tx) error {
		value = bytes.Clone(tx.Bucket(bucket).Get([]byte(key)))
		return nil
	})
	return value, err
}

func (s store) View(keys []string, visit single.Visit) error {
	return s.DB.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucket)
		for _, key := range keys {
			visit(key, bytes.Clone(b.Get([]byte(key))))
		}
		return nil
	})
}

func (s store) Scan(from string, n int, visit single.Visit) error {
	return s.DB.View(func(tx *bbolt.Tx) error {
		cursor := tx.Bucket(bucket).Cursor()
		for key, value := cursor.Seek([]byte(from)); key != nil && n > 0; n-- {
			visit(string(key), bytes.Clone(value))
			key, value = cursor.Next()
		}
		return nil
	})
}
