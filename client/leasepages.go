package client

import (
	"context"
	"errors"
	"iter"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// LeasePages is like Leases, but yields the leases in pages, so that they need not fit into memory.
// They are sorted by ID. If the stream breaks, it goes on at any endpoint. It stops after an error.
func (c *Client) LeasePages(ctx context.Context) iter.Seq2[[]kv.LeaseInfo, error] {
	return func(yield func([]kv.LeaseInfo, error) bool) {
		s := newStream[replkvv1.LeasesResponse](ctx, c, "Leases")
		defer s.close()
		var last int64
		for {
			before := last
			err := openStream(s, services.Leases, &replkvv1.LeasesRequest{})
			for ; err == nil && s.msg != nil; err = s.next() {
				page := make([]kv.LeaseInfo, 0, len(s.msg.GetLeases()))
				for _, m := range s.msg.GetLeases() {
					if m.GetId() > last { // each stream begins with the first lease
						last = m.GetId()
						page = append(page, leaseFromProto(m))
					}
				}
				if !yield(page, nil) {
					return
				}
			}
			if err == nil {
				return
			}
			if last == before || s.ctx.Err() != nil || !errors.Is(err, kv.ErrNoLeader) {
				yield(nil, err)
				return
			}
		}
	}
}
