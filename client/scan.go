package client

import (
	"context"
	"errors"
	"iter"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// Scan yields the items in r in key order, all read at the same revision. Each loop over the
// returned sequence opens its own stream and closes it at the end. If that breaks, Scan goes on after the
// last item, at the same revision and at any endpoint. See kv.KV.
func (c *Client) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	var o kv.ScanOptions
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	return func(yield func(kv.Item, error) bool) {
		s := newStream[replkvv1.ScanResponse](ctx, c, "Scan")
		defer s.close()
		for left := (scan{r, o}); ; {
			before := left.r
			switch err := left.read(s, yield); {
			case err == nil:
				return
			case left.r == before || s.ctx.Err() != nil || c.closed.Load() || !errors.Is(err, kv.ErrNoLeader):
				yield(kv.Item{}, err)
				return
			}
		}
	}
}

// scan is what is left of a Scan.
type scan struct {
	r kv.Range
	o kv.ScanOptions
}

// read yields the items of one stream. It returns nil if nothing is left, or the caller has left the loop.
func (left *scan) read(s *stream[replkvv1.ScanResponse], yield func(kv.Item, error) bool) error {
	o := &left.o
	rng, err := rangeToProto(left.r)
	if err != nil {
		return refused("Scan", err)
	}
	req := &replkvv1.ScanRequest{Range: rng, Read: readToProto(&o.ReadOptions), Limit: int64(o.Limit), Reverse: o.Reverse, KeysOnly: o.KeysOnly}
	err = s.open(func(ctx context.Context, rpc services) (grpc.ServerStreamingClient[replkvv1.ScanResponse], error) {
		return rpc.Scan(ctx, req)
	})
	for ; err == nil && s.msg != nil; err = s.next() {
		if o.Revision = kv.Revision(s.msg.GetRevision()); o.ReadAt != nil {
			*o.ReadAt = o.Revision
		}
		items := s.msg.GetItems()
		for _, it := range items {
			if !yield(itemFromProto(it, o.KeysOnly), nil) {
				return nil
			}
		}
		if len(items) == 0 {
			continue
		}
		if last := string(items[len(items)-1].GetKey()); o.Reverse {
			left.r = left.r.Before(last)
		} else {
			left.r = left.r.After(last)
		}
		if o.Limit > 0 {
			if o.Limit -= len(items); o.Limit <= 0 {
				return nil
			}
		}
	}
	return err
}
