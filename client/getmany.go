package client

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/readat"
	"github.com/replkv/replkv/kv"
)

// GetMany returns the items for those keys that exist. See kv.KV.
func (c *Client) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	for _, k := range keys {
		if err := checkSize(len(k)); err != nil {
			return nil, refused("GetMany", err)
		}
	}
	if hint := readat.For(ctx, c, keys); hint != nil {
		return c.getHinted(ctx, keys, hint)
	}
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	out := make(map[string]kv.Item, len(keys))
	for len(keys) > 0 {
		n, _, err := c.getSome(ctx, keys, nil, out)
		if err != nil {
			return nil, err
		}
		keys = keys[n:]
	}
	return out, nil
}

// getHinted is GetMany for package readat.
func (c *Client) getHinted(ctx context.Context, keys []string, hint *readat.Hint) (map[string]kv.Item, error) {
	out := map[string]kv.Item{}
	read := &replkvv1.ReadOptions{AtLeast: hint.Revision}
	if hint.Exact() {
		read.Revision = hint.Revision
	}
	for len(keys) > 0 {
		n, applied, err := c.getSome(ctx, keys, &batchOptions{read, hint.QuorumAllowed}, out)
		if err == nil && n == 0 { // an old member
			n = 1
			applied = true
			err = c.getOne(ctx, keys[0], read, out)
		}
		if err != nil {
			return nil, err
		}
		if applied && read.Revision > 0 {
			hint.Done(n)
			break
		}
		// Done vouches for all items so far, and these were read at a later revision.
		read.Revision = 0
		keys = keys[n:]
	}
	return out, nil
}

// getOne adds a key's item to out, if it has one.
func (c *Client) getOne(ctx context.Context, key string, read *replkvv1.ReadOptions, out map[string]kv.Item) error {
	item, err := c.Get(ctx, key, kv.AtLeast(kv.Revision(read.AtLeast)), kv.AtRevision(kv.Revision(read.Revision)))
	if errors.Is(err, kv.ErrNotFound) {
		return nil
	}
	if err == nil {
		out[key] = item
	}
	return err
}

// batchOptions are the read options of a GetMany. A member before v0.7.0 ignores them, and so needs
// a quorum. It gets the request only if quorumAllowed is true.
type batchOptions struct {
	read          *replkvv1.ReadOptions
	quorumAllowed bool
}

// getSome reads as many of the keys as fit into one RPC, and returns how many it has read. That is
// 0 if the member must not get the request. applied says whether the member has used o, which may
// be nil.
func (c *Client) getSome(ctx context.Context, keys []string, o *batchOptions, out map[string]kv.Item) (n int, applied bool, err error) {
	req, size := &replkvv1.GetManyRequest{}, 0
	if o != nil {
		req.Read = o.read
	}
	for _, k := range keys[:min(len(keys), maxGets)] {
		if size += len(k) + 8; size > maxRequestBytes && len(req.Keys) > 0 {
			break
		}
		req.Keys = append(req.Keys, []byte(k))
	}
	var res *replkvv1.GetManyResponse
	var withheld bool
	err = c.do(ctx, "GetMany", reads, func(ctx context.Context, s services, opts ...grpc.CallOption) (err error) {
		withheld = o != nil && !o.quorumAllowed && !s.hold.batchesAtRevision.Load()
		if !withheld {
			res, err = s.GetMany(ctx, req, opts...)
		}
		return err
	})
	if err != nil || withheld {
		return 0, false, err
	}
	n = len(res.GetResults())
	if n == 0 || n > len(req.Keys) {
		return 0, false, &kv.Error{Op: "GetMany", Outcome: kv.OutcomeNotDone, Err: fmt.Errorf("%w: the response has %d results for %d keys", kv.ErrCorrupt, n, len(req.Keys))}
	}
	for i, r := range res.GetResults() {
		switch {
		case len(r.GetError()) > 0:
			e := restore(r.GetError())
			e.Op = "GetMany"
			return 0, false, e
		case r.GetItem() != nil:
			out[keys[i]] = itemFromProto(r.GetItem(), false)
		}
	}
	return n, res.GetReadApplied(), nil
}
