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
		for left := (scan{r: r, o: o}); ; {
			before := left.r
			switch err := left.read(s, yield); {
			case err == nil:
				return
			case err == errFirstPage:
			case left.r == before || s.ctx.Err() != nil || c.closed.Load() || !errors.Is(err, kv.ErrNoLeader):
				yield(kv.Item{}, err)
				return
			}
		}
	}
}

// scan is what is left of a Scan.
type scan struct {
	r     kv.Range
	o     kv.ScanOptions
	items int // so far
}

// firstPage is how many items a Scan without a limit asks for at first. The loop may be left at any item, and a member reads
// far ahead of it.
const firstPage = 64

var errFirstPage = errors.New("the first page is full")

// read yields the items of one stream. It returns nil if nothing is left, or the caller has left the loop.
func (left *scan) read(s *stream[replkvv1.ScanResponse], yield func(kv.Item, error) bool) error {
	o := &left.o
	rng, err := rangeToProto(left.r)
	if err != nil {
		return refused("Scan", err)
	}
	req := &replkvv1.ScanRequest{Range: rng, Read: readToProto(&o.ReadOptions), Limit: int64(o.Limit), Reverse: o.Reverse, KeysOnly: o.KeysOnly}
	first := o.Limit == 0 && left.items == 0
	if first {
		req.Limit = firstPage
	}
	err = s.open(func(ctx context.Context, rpc services) (grpc.ServerStreamingClient[replkvv1.ScanResponse], error) {
		return rpc.Scan(ctx, req)
	})
	for ; err == nil && s.msg != nil; err = s.next() {
		rev := kv.Revision(s.msg.GetRevision())
		if o.ReadOptions = (kv.ReadOptions{Revision: rev, AtLeast: rev}); o.ReadAt != nil { // the next member may be behind
			*o.ReadAt = rev
		}
		items := s.msg.GetItems()
		for _, it := range items {
			if !yield(itemFromProto(it, o.KeysOnly), nil) {
				return nil
			}
		}
		if left.items += len(items); len(items) == 0 {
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
	if err == nil && first && left.items >= firstPage {
		return errFirstPage
	}
	return err
}
