package main

import (
	"context"
	"runtime"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/replkv/replkv/bench/reader"
)

// single implements reader.Store. It has no log and no history, so its writes are a lower bound for
// any store that keeps values in the order of their keys.
type single struct{ *store }

func openSingle(_ context.Context, c reader.Config) (reader.Store, error) {
	opts := &pebble.Options{DisableWAL: true, CacheSize: c.CacheBytes, MemTableSize: 32 << 20, MaxOpenFiles: 10_000, Logger: quiet{}}
	opts.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	db, err := pebble.Open(c.Dir, opts)
	if err != nil {
		return nil, err
	}
	return single{&store{db}}, nil
}

func (s single) Load(_ context.Context, d reader.Data) error {
	b := s.db.NewBatch()
	defer b.Close()
	for i := range d.Keys {
		key, value := d.Item(i)
		err := b.Set([]byte(key), value, nil)
		if err == nil && (b.Count() == 256 || i == d.Keys-1) {
			err = b.Commit(pebble.NoSync)
			b.Reset()
		}
		if err != nil {
			return err
		}
	}
	return s.db.Flush()
}

// Range copies the keys and values, as the other systems do.
func (s single) Range(_ context.Context, op reader.Op, from, to string, visit func([]byte)) (n int, err error) {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte(from), UpperBound: []byte(to)})
	if err != nil {
		return 0, err
	}
	first, next := it.First, it.Next
	if op == reader.Reverse {
		first, next = it.Last, it.Prev
	}
	var key []byte
	keys, values := op != reader.Count, op.ScansValues()
	for ok := first(); ok; ok = next() {
		if n++; keys {
			key = slices.Clone(it.Key())
		}
		if values {
			visit(slices.Clone(it.Value()))
		}
	}
	runtime.KeepAlive(key)
	return n, it.Close()
}
