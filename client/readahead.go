package client

import (
	"bytes"
	"context"
	"errors"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/readat"
	"github.com/replkv/replkv/kv"
)

// This file answers the Gets of a loop from batches; see package readat. The items of a revision
// never change, so it does not matter when they were read. A batch is one response, which has at
// most 1 MiB unless it has only one item.

// readAhead is a batch of one client, at one revision. It does not change once a Loop keeps it.
type readAhead struct {
	from     *Client
	revision kv.Revision
	// results has nil for a key that needs a Get of its own. That Get reports any error, so a key
	// that is refused does not fail the loop before the loop has reached it.
	results map[string]*replkvv1.GetManyResult
}

// getInLoop returns answered = false if the Get needs a request of its own.
func (c *Client) getInLoop(ctx context.Context, key string, o kv.ReadOptions) (item kv.Item, answered bool, err error) {
	if o.Revision <= 0 || o.AtLeast != o.Revision || ctx.Err() != nil || c.closed.Load() {
		return kv.Item{}, false, nil
	}
	loop := readat.LoopOf(ctx)
	if loop == nil {
		return kv.Item{}, false, nil
	}
	batch, _ := loop.Kept().(*readAhead)
	if !batch.covers(c, key, o.Revision) {
		keys := loop.Upcoming(key, maxGets)
		if len(keys) < 2 {
			return kv.Item{}, false, nil
		}
		if batch, err = c.readAhead(ctx, keys, o.Revision); err != nil {
			return kv.Item{}, true, err
		}
		loop.Keep(batch)
	}
	result := batch.results[key]
	if result == nil || len(result.GetError()) > 0 {
		return kv.Item{}, false, nil
	}
	got := answer(result)
	if got.err != nil {
		return kv.Item{}, true, got.err
	}
	got.item.Value = bytes.Clone(got.item.Value) // the loop may reach the key again
	return got.item, true, nil
}

func (b *readAhead) covers(c *Client, key string, rev kv.Revision) bool {
	if b == nil || b.from != c || b.revision != rev {
		return false
	}
	_, ok := b.results[key]
	return ok
}

// readAhead reads the first keys at a revision. It returns only a timeout as an error, because a
// Get would then wait just as long again.
func (c *Client) readAhead(ctx context.Context, keys []string, rev kv.Revision) (*readAhead, error) {
	req := getManyRequest(keys, &replkvv1.ReadOptions{AtLeast: int64(rev), Revision: int64(rev)})
	var res *replkvv1.GetManyResponse
	err := c.do(ctx, "Get", reads, func(ctx context.Context, s services, opts ...grpc.CallOption) (err error) {
		if s.hold.batchesAtRevision.Load() { // an older member would ignore the options, and wait for a quorum
			res, err = s.GetMany(ctx, req, opts...)
		}
		return err
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	results := res.GetResults()
	if err != nil || !res.GetReadApplied() || len(results) == 0 || len(results) > len(req.Keys) {
		results = make([]*replkvv1.GetManyResult, len(keys))
	}
	batch := &readAhead{from: c, revision: rev, results: make(map[string]*replkvv1.GetManyResult, len(results))}
	for i, result := range results {
		batch.results[keys[i]] = result
	}
	return batch, nil
}
