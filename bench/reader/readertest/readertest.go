// Package readertest checks a system's implementation of reader.Store.
package readertest

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/replkv/replkv/bench/reader"
)

// Run loads a tiny store, opens it again, and reads it in each way. Package reader checks the
// results.
func Run(t *testing.T, open reader.Open) {
	if testing.Short() {
		t.Skip("opens a store")
	}
	c := reader.Config{Dir: t.TempDir(), Data: reader.Data{Keys: 250, Least: 10, Most: 300}}
	reads := []reader.Request{{Op: reader.Get, Starts: []int{0, 249}, Keys: 1}}
	for _, op := range []reader.Op{reader.Scan, reader.Reverse, reader.Keys, reader.Count} {
		reads = append(reads, reader.Request{Op: op, Starts: []int{0, 150}, Keys: 100})
	}
	for _, requests := range [][]reader.Request{{{Op: reader.Load}, {Op: reader.Compact}}, reads} {
		var in, out bytes.Buffer
		messages := []any{c}
		for _, r := range requests {
			messages = append(messages, r)
		}
		for _, m := range messages {
			if err := json.NewEncoder(&in).Encode(m); err != nil {
				t.Fatal(err)
			}
		}
		if err := reader.Serve(open, &in, &out); err != nil || bytes.Count(out.Bytes(), []byte("\n")) != len(requests) {
			t.Fatalf("%v; want %d answers:\n%s", err, len(requests), &out)
		}
	}
}
