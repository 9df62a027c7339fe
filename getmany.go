package replkv

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/readat"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/kv"
)

// GetMany returns the items for those keys that exist, by key. A missing key is no error. Like
// [DB.Get], it sees every write that has returned, but the items may be from different revisions.
// [DB.View] reads several at one revision.
//
// If a key is empty, it returns ErrInvalidArgument and no items.
func (db *DB) GetMany(ctx context.Context, keys ...string) (map[string]Item, error) {
	var o kv.ReadOptions
	if floor := readat.Floor(ctx, keys); floor > 0 {
		o = kv.ReadOptions{AtLeast: Revision(floor), Local: true}
	}
	out := make(map[string]Item, len(keys))
	var failed error
	err := db.readMany(ctx, keys, o, func(item Item, err error) bool {
		if err == nil {
			out[item.Key] = item
		} else if !errors.Is(err, ErrNotFound) {
			failed = err
		}
		return failed == nil
	})
	if err = cmp.Or(err, failed); err != nil {
		return nil, err
	}
	return out, nil
}

// readMany waits once for the state that the options require, and then calls fn with the result
// for each key until fn returns false.
func (db *DB) readMany(ctx context.Context, keys []string, o kv.ReadOptions, fn func(Item, error) bool) error {
	if err := db.await(ctx, "GetMany", &o); err != nil {
		return err
	}
	var reads uint64
	defer func() { db.counts.reads.Add(reads) }()
	var ahead []Item // of the next keys; the zero Item if there is none
	for i, key := range keys {
		var item Item
		var err error
		if len(ahead) == 0 {
			item, ahead, err = db.getAndReadAhead(ctx, key, keys[i+1:], o.Revision)
		} else if item, ahead = ahead[0], ahead[1:]; item.Key == "" {
			err = db.readError("Get", ErrNotFound)
		}
		reads++
		if !fn(item, err) {
			break
		}
	}
	return nil
}

// These limit what is read from the disk with one hand-over to another goroutine. The time is
// short, because RequestTimeout applies to each key.
const (
	handOverKeys = 32
	handOverTime = time.Millisecond
)

// getAndReadAhead is like getLocal. If key is not in memory, it also returns the items of some of
// the next keys, which saves their hand-overs. It leaves a key that fails to a later call.
func (db *DB) getAndReadAhead(ctx context.Context, key string, next []string, rev Revision) (item Item, ahead []Item, err error) {
	if err := write.CheckKey(key); err != nil {
		return Item{}, nil, db.calls.Wrap("Get", OutcomeNotDone, err)
	}
	if item, answered, err := db.getCached(key, rev); answered {
		return item, nil, err
	}
	keys := slices.Concat([]string{key}, next[:min(len(next), handOverKeys-1)]) // see fromDisk
	items, err := fromState(ctx, db, "Get", func() ([]Item, error) { return db.readFirst(keys, rev) }, nil)
	if err != nil {
		return Item{}, nil, err
	}
	if items[0].Key == "" {
		err = db.readError("Get", ErrNotFound)
	}
	return items[0], items[1:], err
}

// readFirst returns the items of the first keys, with the zero Item for a key that does not exist.
// It returns an error only for the first key.
func (db *DB) readFirst(keys []string, rev Revision) ([]Item, error) {
	items := make([]Item, 0, len(keys))
	began := time.Now()
	size := 0
	for _, key := range keys {
		var item Item
		err := write.CheckKey(key)
		if err == nil {
			item, err = db.state.Get(key, rev)
		}
		if err != nil && !errors.Is(err, ErrNotFound) {
			if len(items) == 0 {
				return nil, err
			}
			break
		}
		items = append(items, item)
		size += len(item.Value)
		if size >= scanPageBytes || time.Since(began) > handOverTime {
			break
		}
	}
	return items, nil
}
