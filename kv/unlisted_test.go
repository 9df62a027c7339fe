package kv_test

import (
	"context"
	"fmt"
	"iter"
	"testing"

	"github.com/replkv/replkv/kv"
)

type scanCounter struct {
	kv.KV
	scans int
}

func (s *scanCounter) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	s.scans++
	return s.KV.Scan(ctx, r, opts...)
}

// TestBusyBatchWithoutAList counts round trips in a table that was a plain Table, where each write asks whether it is empty.
func TestBusyBatchWithoutAList(t *testing.T) {
	const records = 50
	for name, run := range map[string]func(kv.IndexedTable[user], context.Context) error{
		"Clear": kv.IndexedTable[user].Clear,
		"Migrate": func(table kv.IndexedTable[user], ctx context.Context) error {
			return table.Migrate(ctx, "progress", tagged)
		},
	} {
		for _, listed := range []bool{true, false} {
			t.Run(fmt.Sprint(name, listed), func(t *testing.T) {
				onBoth(t, func(t *testing.T, s kv.KV) {
					if !listed {
						put(t, kv.Table[user]{Store: s, Prefix: "users/"}, "0", user{})
					}
					load(t, users(s), records)
					busy := &scanCounter{KV: intercepted{s, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
						put(t, users(s), "0", user{Age: 1000})
						return s.Txn(ctx, txn)
					}}}
					must(t, run(users(busy), t.Context()))
					wantTaggedOnce(t, s)
					if busy.scans > 10 {
						t.Errorf("%d scans for one batch of %d records", busy.scans, records)
					}
				})
			})
		}
	}
}
