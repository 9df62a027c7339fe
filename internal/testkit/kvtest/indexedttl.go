package kvtest

import (
	"testing"

	"github.com/replkv/replkv/kv"
)

// indexedTTLInUpdate puts the temporary key before the record's keys, so that the commit deletes the
// lease's only key before it attaches the others.
func indexedTTLInUpdate(t *testing.T, s Leased) {
	table := kv.IndexedTable[string]{
		Store:   s,
		Prefix:  "words/",
		Indexes: []kv.Index[string]{{Name: "self", Values: func(v string) []string { return []string{v} }}},
	}
	mustUpdate(t, s, func(tx *kv.Tx) error { return table.In(tx).Set("a", "word", kv.TTL(forever)) })
	e, err := table.Lookup(t.Context(), "self", "word")
	if err != nil {
		t.Fatal(err)
	}
	if info, err := s.TimeToLive(t.Context(), e.Lease, kv.WithKeys()); err != nil || info.TTL != forever || len(info.Keys) != 2 {
		t.Errorf("the record's lease is %+v, want one with the record and its row: %v", info, err)
	}
}
