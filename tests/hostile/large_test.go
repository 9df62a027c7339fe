//go:build full && linux

package hostile

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// Many connections send requests of the maximum size at once.
func TestLargestRequests(t *testing.T) {
	c := start(t)
	batch := &replkvv1.WriteRequest{Session: make([]byte, 16), Seq: 1}
	for range 3 {
		batch.Operations = append(batch.Operations, &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: []byte("k"), Value: make([]byte, 1<<20)}}})
	}
	c.survives(bounds{memory: 1000, files: 120, usual: 2 * time.Second}, func() {
		together(100, func(int) {
			kv := replkvv1.NewKVClient(c.dial(0))
			together(3, func(int) { kv.Write(t.Context(), batch) })
		})
	})
}

// An empty operation in a transaction takes up only two bytes in the request, but 70 bytes in
// memory.
func TestEmptyOperations(t *testing.T) {
	c := start(t)
	var txn []byte
	for len(txn) < 4<<20-100 {
		txn = protowire.AppendBytes(protowire.AppendTag(txn, 2, protowire.BytesType), nil) // field "then"
	}
	req := &emptypb.Empty{}
	req.ProtoReflect().SetUnknown(txn)
	c.survives(bounds{memory: 600, files: 30, usual: 2 * time.Second}, func() { // without the protection, a member used 4,400 MiB
		together(8, func(int) {
			conn := c.dial(0)
			together(4, func(int) {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				if err := conn.Invoke(ctx, "/replkv.v1.KV/Txn", req, &emptypb.Empty{}); err == nil {
					t.Error("a transaction with empty operations was executed")
				}
			})
		})
	})
}

// A client asks for the same large value thousands of times in each request.
func TestGreedyReads(t *testing.T) {
	c := start(t)
	c.fill(1, 1<<20)
	req := &replkvv1.GetManyRequest{}
	for range 4096 {
		req.Keys = append(req.Keys, []byte("fill/00000"))
	}
	c.survives(bounds{memory: 2200, files: 20, usual: 2 * time.Second}, func() {
		for range 2 {
			kv := replkvv1.NewKVClient(c.dial(0))
			for range 900 {
				go kv.GetMany(t.Context(), req)
			}
		}
		time.Sleep(2 * time.Second) // gives the members time to process the requests
	})
}
