//go:build go1.27 && goexperiment.jsonv2

package kv_test

import (
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"testing"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

type streamedCents struct{ n int64 }

func (c *streamedCents) MarshalJSONTo(e *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(e, map[string]int64{"cents": c.n})
}

func (c *streamedCents) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	var fields map[string]int64
	err := jsonv2.UnmarshalDecode(d, &fields)
	c.n = fields["cents"]
	return err
}

func TestV2MethodsInTables(t *testing.T) {
	type wallet struct{ Balance streamedCents }
	db, want := replkvtest.Open(t), wallet{streamedCents{1250}}
	byBalance := kv.Index[wallet]{Name: "balance", Values: func(w wallet) []string { return []string{fmt.Sprint(w.Balance.n)} }}
	wallets := kv.IndexedTable[wallet]{Store: db, Prefix: "wallets/", Indexes: []kv.Index[wallet]{byBalance}}
	if _, err := wallets.Set(t.Context(), "a", want); err != nil {
		t.Fatal(err)
	}
	if got, err := wallets.Lookup(t.Context(), "balance", "1250"); err != nil || got.Value != want {
		t.Errorf("Lookup = %+v, %v, want %+v", got.Value, err, want)
	}

	maps := kv.Table[map[string]streamedCents]{Store: db, Prefix: "maps/"}
	if _, err := maps.Set(t.Context(), "a", map[string]streamedCents{"a": want.Balance}); !errors.Is(err, kv.ErrInvalidArgument) {
		t.Errorf("Set of a map whose values JSON would lose returns %v, want ErrInvalidArgument", err)
	}
}
