package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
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

// TestBusyBatchWithoutAList counts round trips in a table that was a plain Table, where each write
// asks whether it is empty.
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

// TestNoWriteWithoutAListOutlivesAReset lets a write see a table whose list ClearRange has deleted,
// and then empties the table.
func TestNoWriteWithoutAListOutlivesAReset(t *testing.T) {
	ann := user{Email: "ann@"}
	for name, write := range map[string]func(*testing.T, kv.IndexedTable[user]){
		"Set": func(t *testing.T, table kv.IndexedTable[user]) { put(t, table, "ann", user{}) },
		"BulkWriter": func(t *testing.T, table kv.IndexedTable[user]) {
			w := table.BulkWriter(t.Context())
			must(t, errors.Join(w.Set("ann", user{}), w.Set("bob", user{}), w.Set("cem", user{}), w.Flush()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, s kv.KV) {
				tenant := kv.Sub(s, "tenant/")
				load(t, users(tenant, byEmail), 3)
				must(t, errOnly(kv.ClearRange(t.Context(), tenant, kv.Prefix("_index/"))))
				var reset sync.Once
				racing := beforeCommits{tenant, func() {
					reset.Do(func() { must(t, errOnly(kv.ClearRange(t.Context(), tenant, kv.All()))) })
				}}
				write(t, users(racing, byEmail))
				put(t, users(tenant, byEmail), "ann", ann) // is refused unless the write has stored the list
				_, err := users(tenant, byEmail).Set(t.Context(), "twin", ann)
				wantDuplicate(t, err, kv.UniqueError{Index: "email", Value: "ann@", Key: "twin", Holder: "ann"})
			})
		})
	}
}

// beforeCommits calls write between the reads of a transaction and its commit.
type beforeCommits struct {
	kv.KV
	write func()
}

func (s beforeCommits) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	s.write()
	return s.KV.Txn(ctx, t)
}

func (s beforeCommits) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return s.KV.Update(ctx, func(tx *kv.Tx) error {
		defer s.write()
		return fn(tx)
	})
}

// TestInsertWithoutAListBesideWriters writes all records, and deletes the first and the last,
// before the insert commits.
func TestInsertWithoutAListBesideWriters(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		plain := kv.Table[user]{Store: s, Prefix: "users/"}
		putAll := func() {
			for i := range 9 {
				put(t, plain, fmt.Sprint(i), user{})
			}
		}
		putAll()
		runs := 0
		busy := beforeCommits{s, func() {
			if runs++; runs > 1 {
				t.Fatal("the insert has met a conflict")
			}
			putAll()
			must(t, errors.Join(errOnly(plain.Delete(t.Context(), "0")), errOnly(plain.Delete(t.Context(), "8"))))
		}}
		put(t, users(busy, byAge), "new", user{})
	})
}

// TestInsertsWithoutAListBesideShortLivedRecords replaces all records at one end of the table
// before each commit.
func TestInsertsWithoutAListBesideShortLivedRecords(t *testing.T) {
	for _, end := range []string{"!", "~"} {
		onBoth(t, func(t *testing.T, s kv.KV) {
			ctx := t.Context()
			addKeys(t, s, "users/old", 20)
			addKeys(t, s, "users/"+end, 20)
			runs := 0
			churning := beforeCommits{s, func() {
				runs++
				must(t, errOnly(s.DeleteRange(ctx, kv.Prefix("users/"+end))))
				addKeys(t, s, "users/"+end, 20)
			}}
			put(t, users(churning, byAge), "first", user{})
			runs = 0
			for i := range 20 {
				put(t, users(churning, byAge), fmt.Sprint(i), user{})
			}
			if runs != 20 {
				t.Errorf("20 later inserts have run %d times, want once each", runs)
			}
			must(t, errOnly(s.DeleteRange(ctx, kv.Prefix("users/"))))
			put(t, users(s, byAge), "anew", user{}) // the first write to an empty table makes its indexes ready
			wantKeys(t, users(s, byAge).Find(ctx, "age", kv.All()), "anew")
		})
	}
}
