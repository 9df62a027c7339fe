package main

import (
	"cmp"
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/replkv/replkv/bench/shape"
	"github.com/replkv/replkv/bench/system"
)

// openPeers raises the quota for the largest shapes, and hides the errors that a restart logs.
func openPeers(peers []*system.Peer) (shape.Cluster, error) {
	c := &cluster{}
	if err := c.open(peers, func(cfg *embed.Config) { cfg.QuotaBackendBytes, cfg.LogLevel = 8<<30, "panic" }); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *cluster) Stores() (stores []shape.Store) {
	for _, cl := range c.local {
		stores = append(stores, store{kv{cl}})
	}
	return stores
}

// store implements shape.Store.
type store struct{ kv }

func (s store) Write(ctx context.Context, keys []string, values [][]byte) error {
	ops := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		if ops[i] = clientv3.OpPut(key, string(values[i])); values[i] == nil {
			ops[i] = clientv3.OpDelete(key)
		}
	}
	_, err := s.c.Txn(ctx).Then(ops...).Commit()
	return err
}

func (s store) DeleteRange(ctx context.Context, from, to string) error {
	_, err := s.c.Delete(ctx, from, clientv3.WithRange(to))
	return err
}

func (s store) Update(ctx context.Context, key string, fn func([]byte) []byte) error {
	_, err := concurrency.NewSTM(s.c, func(tx concurrency.STM) error {
		tx.Put(key, string(fn([]byte(tx.Get(key)))))
		return nil
	}, concurrency.WithIsolation(concurrency.Serializable), concurrency.WithPrefetch(key), concurrency.WithAbortContext(ctx))
	return err
}

func (s store) First(ctx context.Context, prefix string, reverse bool) (string, error) {
	opts := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithLimit(1)}
	if reverse {
		opts = append(opts, clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))
	}
	res, err := s.c.Get(ctx, prefix, opts...)
	if err != nil || len(res.Kvs) == 0 {
		return "", err
	}
	return string(res.Kvs[0].Key), nil
}

func (s store) SetAndFirst(ctx context.Context, key string, value []byte, prefix string) (string, error) {
	res, err := s.c.Txn(ctx).Then(clientv3.OpPut(key, string(value)), clientv3.OpGet(prefix, clientv3.WithPrefix(), clientv3.WithLimit(1))).Commit()
	if err != nil || len(res.Responses[1].GetResponseRange().Kvs) == 0 {
		return "", err
	}
	return string(res.Responses[1].GetResponseRange().Kvs[0].Key), nil
}

func (s store) Count(ctx context.Context, prefix string) (int64, error) {
	res, err := s.c.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return res.Count, nil
}

func (s store) Watch(ctx context.Context, prefix string, after int64, fn func([]byte) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := s.c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(after+1))
	for {
		select {
		case <-ctx.Done(): // v3client may never close the channel if many watches end at once
			return ctx.Err()
		case res, ok := <-responses:
			if !ok || res.Err() != nil {
				return cmp.Or(res.Err(), ctx.Err(), errors.New("the watch has ended"))
			}
			for _, e := range res.Events {
				if !fn(e.Kv.Value) {
					return nil
				}
			}
		}
	}
}

func (s store) Mutex(ctx context.Context, name string) (cycle func(context.Context) error, end func() error, err error) {
	session, err := concurrency.NewSession(s.c, concurrency.WithContext(ctx))
	if err != nil {
		return nil, nil, err
	}
	m := concurrency.NewMutex(session, name)
	return func(ctx context.Context) error {
		if err := m.Lock(ctx); err != nil {
			return err
		}
		return m.Unlock(ctx)
	}, session.Close, nil
}

func (s store) Revision(ctx context.Context) (int64, error) {
	res, err := s.c.Get(ctx, "-")
	if err != nil {
		return 0, err
	}
	return res.Header.Revision, nil
}

func (s store) Compact(ctx context.Context, rev int64) error {
	_, err := s.c.Compact(ctx, rev, clientv3.WithCompactPhysical())
	return err
}
