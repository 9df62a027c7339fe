package replkvotel_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	replkvotel "github.com/replkv/replkv/otel"
	"github.com/replkv/replkv/replkvtest"
)

// wordTable returns a table whose records all have the word "all".
func wordTable(t *testing.T, s kv.KV, records int) kv.IndexedTable[string] {
	table := kv.IndexedTable[string]{Store: s, Prefix: "t/", Indexes: []kv.Index[string]{{Name: "word", Values: strings.Fields}}}
	for i := range records {
		if _, err := table.Set(t.Context(), fmt.Sprint(i), "all"); err != nil {
			t.Fatal(err)
		}
	}
	return table
}

func TestFindHasNoSpanForEachRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in real time, slow Gets would make Find use GetMany
		const records = 100
		s, spans, _ := open(t, replkvotel.Options{})
		table := wordTable(t, s, records)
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
	})
}

// failsAt fails the Get of one key.
type failsAt struct {
	*replkv.DB
	key string
}

func (s failsAt) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	if key == s.key {
		return kv.Item{}, kv.ErrCorrupt
	}
	return s.DB.Get(ctx, key, opts...)
}

func TestFailedGetOfFindHasASpan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in real time, slow Gets would make Find use GetMany
		spans := tracetest.NewSpanRecorder()
		s := replkvotel.New(failsAt{replkvtest.Open(t), "t/5"}, replkvotel.Options{TracerProvider: trace.NewTracerProvider(trace.WithSpanProcessor(spans))})
		var last error
		for _, err := range wordTable(t, s, 10).Find(t.Context(), "word", kv.Key("all")) {
			last = err
		}
		ended := spans.Ended()
		if status := ended[len(ended)-1].Status(); !errors.Is(last, kv.ErrCorrupt) || status.Code != codes.Error {
			t.Errorf("Find returned %v, and its last span has the status %+v; want ErrCorrupt and an error", last, status)
		}
	})
}
