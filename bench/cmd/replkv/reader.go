package main

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/reader"
)

// single implements reader.Store and reader.Compacter.
type single struct {
	remote
	db *replkv.DB
}

func openSingle(ctx context.Context, c reader.Config) (reader.Store, error) {
	db, err := replkv.Open(replkv.Config{Dir: c.Dir, CacheBytes: c.CacheBytes})
	if err != nil {
		return nil, err
	}
	if err := db.Ready(ctx); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return single{remote{db}, db}, nil
}

func (s single) Load(ctx context.Context, d reader.Data) error {
	return load.Each(ctx, 512, d.Keys, func(ctx context.Context, i int, _ *rand.Rand) error {
		key, value := d.Item(i)
		return s.Set(ctx, key, value)
	})
}

func (s single) Compact(ctx context.Context) error {
	rev, err := s.db.Revision(ctx)
	if err == nil {
		err = s.db.Compact(ctx, rev)
	}
	if errors.Is(err, replkv.ErrCompacted) {
		return nil
	}
	return err
}

func (s single) Range(ctx context.Context, op reader.Op, from, to string, visit func([]byte)) (n int, err error) {
	var opts []replkv.ScanOption
	switch op {
	case reader.Count:
		count, err := s.db.Count(ctx, replkv.Between(from, to))
		return int(count), err
	case reader.Keys:
		opts = append(opts, replkv.KeysOnly())
	case reader.Reverse:
		opts = append(opts, replkv.Reverse())
	}
	values := op.ScansValues()
	for item, err := range s.db.Scan(ctx, replkv.Between(from, to), opts...) {
		if err != nil {
			return n, err
		}
		if n++; values {
			visit(item.Value)
		}
	}
	return n, nil
}

func (s single) Close() error { return s.db.Close() }
