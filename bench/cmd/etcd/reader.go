package main

import (
	"context"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/reader"
)

// single implements reader.Store with a member that listens on no port. etcd has no cache of its
// own.
type single struct {
	kv
	server *embed.Etcd
}

func openSingle(ctx context.Context, c reader.Config) (reader.Store, error) {
	cfg := embed.NewConfig()
	cfg.Dir = c.Dir
	cfg.QuotaBackendBytes = 8 << 30
	cfg.LogLevel = "panic"
	cfg.ListenPeerUrls, cfg.ListenClientUrls = nil, nil
	server, err := embed.StartEtcd(cfg)
	if err != nil {
		return nil, err
	}
	select {
	case <-server.Server.ReadyNotify():
		return single{kv{v3client.New(server.Server)}, server}, nil
	case err = <-server.Err():
	case <-ctx.Done():
		err = ctx.Err()
	}
	server.Close()
	return nil, err
}

// Load uses transactions, which are faster than single puts and leave the values in the same order.
func (s single) Load(ctx context.Context, d reader.Data) error {
	step := max(1, min(100, reader.MaxValue/d.Most)) // etcd limits the size of a request
	return load.Each(ctx, 8, (d.Keys+step-1)/step, func(ctx context.Context, part int, _ *rand.Rand) error {
		var keys []string
		var values [][]byte
		for i := part * step; i < min(d.Keys, (part+1)*step); i++ {
			key, value := d.Item(i)
			keys, values = append(keys, key), append(values, value)
		}
		return store{s.kv}.Write(ctx, keys, values)
	})
}

func (s single) Range(ctx context.Context, op reader.Op, from, to string, visit func([]byte)) (int, error) {
	opts := []clientv3.OpOption{clientv3.WithRange(to)}
	switch op {
	case reader.Count:
		opts = append(opts, clientv3.WithCountOnly())
	case reader.Keys:
		opts = append(opts, clientv3.WithKeysOnly())
	case reader.Reverse:
		opts = append(opts, clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))
	}
	res, err := s.c.Get(ctx, from, opts...)
	if err != nil {
		return 0, err
	}
	if op.ScansValues() {
		for _, item := range res.Kvs {
			visit(item.Value)
		}
	}
	return int(res.Count), nil
}

func (s single) Close() error {
	_ = s.c.Close() // an in-process client cancels its own ctx, and returns the resulting error
	s.server.Close()
	return nil
}
