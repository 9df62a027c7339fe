package cluster_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestEveryStep takes each step in the table of operations through the codec, apply and the
// client's protocol.
func TestEveryStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		for name, store := range map[string]kv.KV{"embedded": db, "remote": replkvtest.Client(t, db)} {
			for kind := range kv.OpKind(255) {
				row := opkind.OfStep(kind)
				if !row.Known() || kind == kv.OpTxn {
					continue
				}
				op := kv.Op{Kind: kind, Range: kv.Key(name + row.Name), Value: []byte("1")}
				before := db.Status().Revision
				res, err := store.Txn(t.Context(), kv.Txn{Then: []kv.Op{op}})
				if puts := row.Puts != opkind.Nothing; err != nil || (res.Revision > before) != puts {
					t.Errorf("%s %s: revision %d after %d: %v; see docs/internals/operations.md", name, row.Name, res.Revision, before, err)
				}
				if _, err := store.Txn(t.Context(), kv.Txn{Then: []kv.Op{op, op}}); errors.Is(err, replkv.ErrInvalidArgument) != (row.Puts != opkind.Nothing) {
					t.Errorf("%s %s twice: %v", name, row.Name, err)
				}
			}
		}
	})
}

// TestEveryStepLimitsItsValue repeats a large step on one key. The member's limit sees only what
// each step carries.
func TestEveryStepLimitsItsValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, large := replkvtest.Open(t), bytes.Repeat([]byte("1"), 1<<20)
		for kind := range kv.OpKind(255) {
			if row := opkind.OfStep(kind); row.Puts == opkind.Value {
				for range write.MaxValueBytes/len(large) + 1 {
					if _, err := db.Txn(t.Context(), kv.Txn{Then: []kv.Op{{Kind: kind, Range: kv.Key(row.Name), Value: large}}}); err != nil && !errors.Is(err, kv.ErrTooLarge) {
						t.Fatal(err)
					}
				}
				if item, err := db.Get(t.Context(), row.Name); err != nil || len(item.Value) > write.MaxValueBytes {
					t.Errorf("%s has made a value of %d bytes, so it needs a limit in store/txn.go: %v", row.Name, len(item.Value), err)
				}
			}
		}
	})
}
