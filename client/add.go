package client

import (
	"cmp"
	"context"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

var _ kv.Adder = (*Client)(nil)

// Add adds delta to the number stored under key, and returns the sum. It takes effect at most once,
// even if the client has to send it several times. See kv.Adder.
func (c *Client) Add(ctx context.Context, key string, delta int64, opts ...kv.SetOption) (int64, error) {
	var o kv.SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	if err := cmp.Or(checkSize(len(key)), o.ValidateAdd()); err != nil {
		return 0, notDone("Add", err)
	}
	res, err := c.write(ctx, "Add", &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Add{Add: &replkvv1.AddRequest{
		Key: []byte(key), Delta: delta, Lease: int64(o.Lease), TtlMs: ttlToProto(o.TTL)}}})
	return res.GetSum(), err
}
