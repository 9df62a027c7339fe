package main

import (
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/shape"
	"github.com/replkv/replkv/bench/system"
	"github.com/replkv/replkv/concurrency"
)

func openPeers(peers []*system.Peer) (shape.Cluster, error) {
	c := &cluster{}
	if err := c.open(peers); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *cluster) Stores() (stores []shape.Store) {
	for _, db := range c.dbs {
		var s shape.Store = store{remote{db}, db}
		if a, ok := any(db).(adder); ok {
			s = addingStore{store{remote{db}, db}, a}
		}
		stores = append(stores, s)
	}
	return stores
}

// store implements shape.Store.
type store struct {
	system.KV
	db *replkv.DB
}

// adder is replkv.Adder. It is declared here, so that this command also builds with a version of
// the library that cannot add; see the flag -library of command shapes.
type adder interface {
	Add(ctx context.Context, key string, delta int64, opts ...replkv.SetOption) (int64, error)
}

// addingStore also implements shape.Adder.
type addingStore struct {
	store
	adder adder
}

func (s addingStore) Add(ctx context.Context, key string, delta int64) error {
	_, err := s.adder.Add(ctx, key, delta)
	return err
}

func (s store) Write(ctx context.Context, keys []string, values [][]byte) error {
	var t replkv.Txn
	for i, key := range keys {
		op := replkv.SetOp(key, values[i])
		if values[i] == nil {
			op = replkv.DeleteOp(replkv.Key(key))
		}
		t.Then = append(t.Then, op)
	}
	_, err := s.db.Txn(ctx, t)
	return err
}

func (s store) DeleteRange(ctx context.Context, from, to string) error {
	_, err := s.db.DeleteRange(ctx, replkv.Between(from, to))
	return err
}

func (s store) Update(ctx context.Context, key string, fn func([]byte) []byte) error {
	_, err := s.db.Update(ctx, func(tx *replkv.Tx) error {
		item, err := tx.Get(key)
		if err != nil {
			return err
		}
		return tx.Set(key, fn(item.Value))
	})
	return err
}

func (s store) First(ctx context.Context, prefix string, reverse bool) (string, error) {
	opts := []replkv.ScanOption{replkv.Limit(1)}
	if reverse {
		opts = append(opts, replkv.Reverse())
	}
	for item, err := range s.db.Scan(ctx, replkv.Prefix(prefix), opts...) {
		return item.Key, err
	}
	return "", nil
}

func (s store) SetAndFirst(ctx context.Context, key string, value []byte, prefix string) (string, error) {
	first := replkv.GetOp(replkv.Prefix(prefix))
	first.Limit = 1
	res, err := s.db.Txn(ctx, replkv.Txn{Then: []replkv.Op{replkv.SetOp(key, value), first}})
	if err != nil || len(res.Results[1].Items) == 0 {
		return "", err
	}
	return res.Results[1].Items[0].Key, nil
}

func (s store) Count(ctx context.Context, prefix string) (int64, error) {
	return s.db.Count(ctx, replkv.Prefix(prefix))
}

func (s store) Watch(ctx context.Context, prefix string, after int64, fn func([]byte) bool) error {
	for c, err := range s.db.Watch(ctx, replkv.Prefix(prefix), replkv.AfterRevision(replkv.Revision(after))) {
		if err != nil {
			return err
		}
		for _, e := range c.Events {
			if !fn(e.Item.Value) {
				return nil
			}
		}
	}
	return ctx.Err()
}

func (s store) Mutex(ctx context.Context, name string) (cycle func(context.Context) error, end func() error, err error) {
	session, err := concurrency.NewSession(ctx, s.db, time.Minute)
	if err != nil {
		return nil, nil, err
	}
	m := concurrency.NewMutex(session, name)
	return func(ctx context.Context) error {
		if _, err := m.Lock(ctx); err != nil {
			return err
		}
		return m.Unlock(ctx)
	}, func() error { return session.Close(context.Background()) }, nil
}

func (s store) Revision(ctx context.Context) (int64, error) {
	rev, err := s.db.Revision(ctx)
	return int64(rev), err
}

func (s store) Compact(ctx context.Context, rev int64) error {
	return s.db.Compact(ctx, replkv.Revision(rev))
}
