package replkvotel_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
	replkvotel "github.com/replkv/replkv/otel"
)

func TestFindHasNoSpanForEachRecord(t *testing.T) {
	const records = 100
	s, spans, _ := open(t, replkvotel.Options{})
	table := kv.IndexedTable[string]{Store: s, Prefix: "t/", Indexes: []kv.Index[string]{{Name: "word", Values: strings.Fields}}}
	for i := range records {
		if _, err := table.Set(t.Context(), fmt.Sprint(i), "all"); err != nil {
			t.Fatal(err)
		}
	}
	spans.Reset()
	found := 0
	for _, err := range table.Find(t.Context(), "word", kv.Key("all")) {
		if err != nil {
			t.Fatal(err)
		}
		found++
	}
	// These are the revision, the list of indexes, and a Scan and a Get for each of two batches.
	if n := len(spans.Ended()); found != records || n != 6 {
		t.Errorf("Find yielded %d records with %d spans, want %d with 6", found, n, records)
	}
}
