//go:build full && linux

package hostile

import (
	"fmt"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// This is like TestCounts, except that each transaction also writes a key. It therefore goes
// through the log, and every member counts the keys when it applies the entry.
func TestWritingCounts(t *testing.T) {
	c := start(t)
	c.fillSmall(95_000)
	c.survives(bounds{memory: 300, files: 20, usual: time.Second}, func() {
		kv := replkvv1.NewKVClient(c.dial(0))
		for i := range 64 {
			count := &replkvv1.TxnRequest{Then: []*replkvv1.Operation{
				{Operation: &replkvv1.Operation_Put{Put: &replkvv1.PutOperation{Key: fmt.Append(nil, "mine", i)}}},
				{Operation: &replkvv1.Operation_Get{Get: &replkvv1.GetOperation{Range: &replkvv1.Range{Open: true}, CountOnly: true}}},
			}}
			go func() {
				for t.Context().Err() == nil {
					kv.Txn(t.Context(), count)
				}
			}()
		}
	})
}
