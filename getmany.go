package replkv

import (
	"cmp"
	"context"
	"errors"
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
	out := make(map[string]Item, len(keys))
	var failed error
	err := db.readMany(ctx, keys, kv.ReadOptions{}, func(item Item, err error) bool {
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
	var loop readat.Loop
	loop.Expect(keys)
	for _, key := range keys {
		loop.Reach(key)
		var item Item
		err := write.CheckKey(key)
		if err != nil {
			err = db.calls.Wrap("Get", OutcomeNotDone, err)
		} else {
			item, err = db.getInLoop(ctx, &loop, key, o.Revision)
		}
		reads++
		if !fn(item, err) {
			break
		}
	}
	return nil
}

// getInLoop is like getLocal. If key is not in memory, it also reads the loop's next keys, which
// saves their hand-overs to another goroutine.
func (db *DB) getInLoop(ctx context.Context, loop *readat.Loop, key string, rev Revision) (Item, error) {
	from := readat.Source{Store: db, Revision: int64(rev)}
	if item, ok := readat.Take[Item](loop, from, key); ok {
		return db.found(item)
	}
	if item, answered, err := db.getCached(key, rev); answered {
		return item, err
	}
	item, ok, err := readat.Get(loop, from, key, func(keys []string) ([]Item, error) {
		return fromState(ctx, db, "Get", func() ([]Item, error) { return db.readFirst(keys, rev) }, nil)
	})
	switch {
	case err != nil:
		return Item{}, err
	case !ok:
		return db.getLocal(ctx, key, rev)
	}
	return db.found(item)
}

// found turns an item of readFirst into the results of a Get.
func (db *DB) found(item Item) (Item, error) {
	if item.Key == "" {
		return Item{}, db.readError("Get", ErrNotFound)
	}
	return item, nil
}

// handOverTime limits how long readFirst goes on. It is short, because RequestTimeout applies to
// each key.
const handOverTime = time.Millisecond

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
