package kv_test

import (
	"testing"

	"github.com/replkv/replkv/kv"
)

// passThrough returns the caller's own bytes.
type passThrough struct{}

func (passThrough) Marshal(v any) ([]byte, error) { return v.([]byte), nil }

func (passThrough) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = data
	return nil
}

func TestNoCallKeepsTheBytesOfACodec(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		byText := kv.Index[[]byte]{Name: "text", Values: func(b []byte) []string { return []string{string(b)} }}
		indexed := kv.IndexedTable[[]byte]{Store: s, Prefix: "indexed/", Codec: passThrough{}, Indexes: []kv.Index[[]byte]{byText}}
		plain := kv.Table[[]byte]{Store: s, Prefix: "plain/", Codec: passThrough{}}
		w := indexed.BulkWriter(ctx)
		keys := []string{"a", "b", "c"}
		buffer := make([]byte, 1)
		var txn kv.Txn
		for _, key := range keys {
			copy(buffer, key)
			must(t, w.Set(key, buffer))
			op, err := plain.SetOp(key, buffer)
			must(t, err)
			txn.Then = append(txn.Then, op)
		}
		must(t, w.Flush())
		_, err := s.Txn(ctx, txn)
		must(t, err)

		stored := contents(t, s)
		for _, key := range keys {
			if bulk, op := stored["indexed/"+key], stored["plain/"+key]; bulk != key || op != key {
				t.Errorf("for %q, BulkWriter has stored %q, and SetOp %q", key, bulk, op)
			}
			if e, err := indexed.Lookup(ctx, "text", key); e.Key != key || err != nil {
				t.Errorf("Lookup(%q) = %q, %v", key, e.Key, err)
			}
		}
	})
}
