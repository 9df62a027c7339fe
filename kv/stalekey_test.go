package kv_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// replaceKey follows the manual, beside a release that keeps writing record 0 and does not declare
// the index. The returned table has only the new key.
func replaceKey(t *testing.T, s kv.KV) kv.IndexedTable[user] {
	table := func(s kv.KV, keys string, indexes ...kv.Index[user]) kv.IndexedTable[user] {
		cipher, err := encrypt.New(keys)
		must(t, err)
		return kv.IndexedTable[user]{Store: s, Prefix: "users/", Codec: cipher.Codec(nil), Indexes: indexes}
	}
	oldKey, newKey := rand.Text()+rand.Text(), rand.Text()+rand.Text()
	both := newKey + "," + oldKey
	load(t, table(s, oldKey, byAge), 10)
	writer := table(s, both)
	busy := &outrun{KV: s, t: t, write: func(n int) { put(t, writer, "0", user{Age: 1000 + n}) }}
	raw := kv.Table[json.RawMessage]{Store: busy, Prefix: writer.Prefix, Codec: writer.Codec}
	must(t, raw.Migrate(t.Context(), "progress", func(r json.RawMessage) json.RawMessage { return r }))
	must(t, table(busy, both, byAge).Build(t.Context()))
	return table(s, newKey, byAge)
}

func TestIndexNeedsNoReplacedKey(t *testing.T) {
	for next, want := range map[string]int64{"nothing": 10, "Set": 10, "Delete": 9} {
		t.Run(fmt.Sprint("then ", next), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, db := t.Context(), replkvtest.Open(t)
				table := replaceKey(t, db)
				switch next {
				case "Set":
					put(t, table, "0", user{Age: 7})
				case "Delete":
					_, err := table.Delete(ctx, "0")
					must(t, err)
				}
				for range 2 {
					if n, err := table.Count(ctx, "age", kv.All()); n != want || err != nil {
						t.Errorf("Count is %d, want %d: %v", n, want, err)
					}
					wantProblems(t, table)
					must(t, table.Build(ctx))
				}
				if left := contents(t, kv.Sub(db, "_index/users/stale/")); len(left) > 0 {
					t.Errorf("%d stale copies keep the index lagging", len(left))
				}
			})
		})
	}
}
