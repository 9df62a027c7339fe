package kv_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestClearCanBeRepeated(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byEmail, byTag)
		w := table.BulkWriter(t.Context())
		for i := range 600 {
			must(t, w.Set(fmt.Sprint(i), user{Email: fmt.Sprint(i, "@example.com"), Tags: []string{"x", "y"}}))
		}
		must(t, w.Flush())
		batches := 0
		failing := intercepted{s, func(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
			if batches++; batches > 1 {
				return kv.TxnResult{}, kv.ErrNoLeader
			}
			return s.Txn(ctx, txn)
		}}
		if err := users(failing, byEmail, byTag).Clear(t.Context()); !errors.Is(err, kv.ErrNoLeader) {
			t.Fatal(err)
		}
		wantProblems(t, table)
		_, err := s.Set(t.Context(), "users/99", []byte("not JSON")) // its rows cannot be worked out
		must(t, errors.Join(err, table.Clear(t.Context())))
		if left := contents(t, s); len(left) != 1 || left["_index/users/list"] == "" {
			t.Errorf("these keys are left: %.200q", fmt.Sprint(left))
		}
		put(t, table, "ann", user{Email: "1@example.com"})
		wantKeys(t, table.Find(t.Context(), "email", kv.All()), "ann")
	})
}

// TestClearDeletesBusyRecords changes all values of the busy records before each commit, and never
// creates a record.
func TestClearDeletesBusyRecords(t *testing.T) {
	type indexes = []kv.Index[user]
	all := indexes{byEmail, byAge}
	for name, c := range map[string]struct{ writer, clearer indexes }{
		"both declare all indexes":   {all, all},
		"the writer lacks an index":  {indexes{byEmail}, all},
		"the clearer lacks an index": {all, indexes{byEmail}},
	} {
		for _, records := range []int{1, 10} {
			t.Run(fmt.Sprint(name, "/", records), func(t *testing.T) {
				onBoth(t, func(t *testing.T, s kv.KV) {
					ctx := t.Context()
					load(t, users(s, all...), records)
					writer := users(s, c.writer...)
					visit := func(n int) {
						for _, key := range []string{"0", "1", "2"} {
							if errOnly(writer.Get(ctx, key)) == nil {
								put(t, writer, key, user{Email: fmt.Sprint(key, "@", n), Age: n})
							}
						}
					}
					must(t, users(&outrun{KV: s, t: t, write: visit}, c.clearer...).Clear(ctx))
					table := users(s, all...)
					wantKeys(t, table.Scan(ctx, kv.All()), "")
					for _, x := range all {
						must(t, checkIndex(ctx, t, table, x, false))
					}
					wantProblems(t, table)
					must(t, table.Build(ctx))
					if left := contents(t, kv.Sub(s, "_index/users/rows/")); len(left) > 0 {
						t.Errorf("the rows %q are left, want none", left)
					}
				})
			})
		}
	}
}
