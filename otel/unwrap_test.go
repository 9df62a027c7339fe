package replkvotel_test

import (
	"testing"

	"github.com/replkv/replkv/kv"
	replkvotel "github.com/replkv/replkv/otel"
	"github.com/replkv/replkv/replkvtest"
)

func TestTransactionKeepsThePrefixOfASub(t *testing.T) {
	db, ctx := replkvtest.Open(t), t.Context()
	traced := replkvotel.New(db, replkvotel.Options{})
	for prefix, store := range map[string]kv.KV{
		"above/": kv.Sub(traced, "above/"),
		"below/": replkvotel.New(kv.SubStore(db, "below/"), replkvotel.Options{}),
	} {
		plans := kv.Table[string]{Store: store, Prefix: "plans/"}
		if _, err := traced.Update(ctx, func(tx *kv.Tx) error { return plans.In(tx).Set("k", "gold") }); err != nil {
			t.Fatal(err)
		}
		if _, err := db.Get(ctx, prefix+"plans/k"); err != nil {
			t.Errorf("the record is not in the Sub %q: %v", prefix, err)
		}
	}
}
