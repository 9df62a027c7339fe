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
