package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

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
		return 0, refused("Add", err)
	}
	res, err := c.write(ctx, "Add", &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Add{Add: &replkvv1.AddRequest{
		Key: []byte(key), Delta: delta, Lease: int64(o.Lease), TtlMs: ttlToProto(o.TTL)}}})
	return res.GetSum(), explainUnknown(err)
}

// explainUnknown turns the answer of a member of format 1 to an operation that it does not know
// into kv.ErrUpgradeNeeded. Such a member reports "no operation", and this package never sends an
// empty operation.
func explainUnknown(err error) error {
	e, ok := errors.AsType[*kv.Error](err)
	if ok && errors.Is(err, kv.ErrInvalidArgument) && strings.HasSuffix(e.Err.Error(), "invalid argument: no operation") {
		e.Err = fmt.Errorf("%w: the member runs a release that cannot add", kv.ErrUpgradeNeeded)
	}
	return err
}
