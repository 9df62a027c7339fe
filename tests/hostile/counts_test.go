//go:build full && linux

package hostile

import (
	"fmt"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// fillSmall writes the given number of keys with empty values, in large batches.
func (c *cluster) fillSmall(keys int) {
	c.t.Helper()
	w := c.session(0)
	for i := 0; i < keys; {
		var ops []*replkvv1.WriteOperation
		for ; i < keys && len(ops) < 4096; i++ {
			ops = append(ops, &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: fmt.Appendf(nil, "small/%07d", i)}}})
		}
		if _, err := w.write(ops...); err != nil {
			c.t.Fatal(err)
		}
	}
}

// writer writes in its own session. It can only be used by one caller at a time.
type writer struct {
	c  *cluster
	kv replkvv1.KVClient
	id []byte
	n  uint64
}

func (c *cluster) session(member int) *writer {
	c.t.Helper()
	kv := replkvv1.NewKVClient(c.dial(member))
	s, err := kv.OpenSession(c.t.Context(), &replkvv1.OpenSessionRequest{})
	if err != nil {
		c.t.Fatal(err)
	}
	return &writer{c, kv, s.GetSession(), 0}
}

func (w *writer) write(ops ...*replkvv1.WriteOperation) (*replkvv1.WriteResponse, error) {
	w.n++
	return w.kv.Write(w.c.t.Context(), &replkvv1.WriteRequest{Session: w.id, Seq: w.n, LowWater: w.n - 1, Operations: ops})
}

// Read-only transactions count all the keys in a large store.
func TestCounts(t *testing.T) {
	c := start(t)
	c.fillSmall(95_000)
	count := &replkvv1.TxnRequest{Then: []*replkvv1.Operation{{Operation: &replkvv1.Operation_Get{
		Get: &replkvv1.GetOperation{Range: &replkvv1.Range{Open: true}, CountOnly: true}}}}}
	c.survives(bounds{memory: 300, files: 20, usual: 500 * time.Millisecond}, func() {
		kv := replkvv1.NewKVClient(c.dial(0))
		for range 64 {
			go func() {
				for t.Context().Err() == nil {
					kv.Txn(t.Context(), count)
				}
			}()
		}
	})
}
