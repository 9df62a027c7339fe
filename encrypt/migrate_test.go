package encrypt_test

import (
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestMigrateRewritesEncryptedValues protects programs that replace a key with Migrate, and a function that changes nothing.
func TestMigrateRewritesEncryptedValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.Open(t)
		same := func(v string) string { return v }
		for name, old := range map[string]string{"another key": oldKey, "the same key": newKey, "no key": "plain"} {
			s := kv.Sub(db, name+"/")
			table := func(keys string) kv.Table[string] {
				return kv.Table[string]{Store: s, Prefix: "t/", Codec: with(t, keys).Codec(nil)}
			}
			indexed := func(keys string) kv.IndexedTable[string] {
				self := kv.Index[string]{Name: "self", Values: func(v string) []string { return []string{v} }}
				return kv.IndexedTable[string]{Store: s, Prefix: "i/", Codec: with(t, keys).Codec(nil), Indexes: []kv.Index[string]{self}}
			}
			must(t, errOf(table(old).Set(ctx, "k", "v")), errOf(indexed(old).Set(ctx, "k", "v")))
			both := newKey + "," + old
			must(t, table(both).Migrate(ctx, "1", same), indexed(both).Migrate(ctx, "2", same))
			a, errA := table(newKey).Get(ctx, "k")
			b, errB := indexed(newKey).Lookup(ctx, "self", "v")
			must(t, errA, errB)
			if a.Version != 2 || b.Version != 2 {
				t.Errorf("with %s, the records have the versions %d and %d, want 2", name, a.Version, b.Version)
			}
		}
	})
}
