package tables

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/embedded"
	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/tuple"
)

// key returns key number i. The keys are not in order.
func key(i int) string { return fmt.Sprintf("%016x", rand.NewPCG(uint64(i), 1).Uint64()) }

// value has 256 bytes, as has a record in JSON.
func value(i int) string { return strings.Repeat(key(i), 16) }

type account struct {
	Email   string
	Created int
	Notes   string
}

func record(i int) account { return account{key(-i) + "@example.com", i, value(i)[:190]} }

func accounts(s replkv.KV, prefix string) replkv.IndexedTable[account] {
	return replkv.IndexedTable[account]{Store: s, Prefix: prefix, Indexes: []replkv.Index[account]{
		{Name: "email", Unique: true, Values: func(a account) []string { return []string{a.Email} }},
		{Name: "created", Values: func(a account) []string { return []string{tuple.Int(a.Created)} }},
	}}
}

// concurrently measures callers that share -n calls of op.
func concurrently(ctx context.Context, callers int, op func(ctx context.Context, prefix string, i int) error) func(string) (load.Measure, error) {
	return func(prefix string) (load.Measure, error) {
		return timed(*size, func() error {
			return load.Each(ctx, callers, *size, func(ctx context.Context, i int, _ *rand.Rand) error { return op(ctx, prefix, i) })
		})
	}
}

func plainSets(ctx context.Context, s replkv.KV) func(string) (load.Measure, error) {
	return concurrently(ctx, 512, func(ctx context.Context, prefix string, i int) error {
		_, err := s.Set(ctx, prefix+key(i), []byte(value(i)))
		return err
	})
}

func plainBulk(ctx context.Context, s replkv.KV, opts ...replkv.SetOption) func(string) (load.Measure, error) {
	return func(prefix string) (load.Measure, error) {
		return timed(*size, func() error {
			w := replkv.NewBulkWriter(ctx, s)
			for i := range *size {
				if err := w.Set(prefix+key(i), []byte(value(i)), opts...); err != nil {
					return err
				}
			}
			return w.Flush()
		})
	}
}

func loadRecords(ctx context.Context, table replkv.IndexedTable[account], n int) error {
	w := table.BulkWriter(ctx)
	for i := range n {
		if err := w.Set(key(i), record(i)); err != nil {
			return err
		}
	}
	return w.Flush()
}

func bulk(ctx context.Context, c *embedded.Cluster) error {
	return compare(
		contender{"client: Set, 512 callers", plainSets(ctx, c.Client)},
		contender{"client: BulkWriter", plainBulk(ctx, c.Client)},
		contender{"client: BulkWriter with IfAbsent", plainBulk(ctx, c.Client, replkv.IfAbsent())})
}

func indexes(ctx context.Context, c *embedded.Cluster) error {
	loading := func(s replkv.KV) func(string) (load.Measure, error) {
		return func(prefix string) (load.Measure, error) {
			return timed(*size, func() error { return loadRecords(ctx, accounts(s, prefix), *size) })
		}
	}
	return compare(
		contender{"Set, 512 callers", plainSets(ctx, c.Leader)},
		contender{"BulkWriter", plainBulk(ctx, c.Leader)},
		contender{"two indexes: BulkWriter", loading(c.Leader)},
		contender{"two indexes: BulkWriter, client", loading(c.Client)},
		contender{"two indexes: Set, 512 callers", concurrently(ctx, 512, func(ctx context.Context, prefix string, i int) error {
			_, err := accounts(c.Leader, prefix).Set(ctx, key(i), record(i))
			return err
		})})
}
