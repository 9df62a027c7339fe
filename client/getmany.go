package client

import (
	"context"
	"fmt"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// GetMany returns the items for those keys that exist. See kv.KV.
func (c *Client) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	for _, k := range keys {
		if err := checkSize(len(k)); err != nil {
			return nil, notDone("GetMany", err)
		}
	}
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	out := make(map[string]kv.Item, len(keys))
	for len(keys) > 0 {
		n, err := c.getSome(ctx, keys, out)
		if err != nil {
			return nil, err
		}
		keys = keys[n:]
	}
	return out, nil
}

// keyOverheadBytes is more than the tag and the length that encode each key of a request.
const keyOverheadBytes = 8

// getManyRequest asks for as many of the keys as fit into one RPC.
func getManyRequest(keys []string) *replkvv1.GetManyRequest {
	req, size := &replkvv1.GetManyRequest{}, 0
	for _, k := range keys[:min(len(keys), maxGets)] {
		if size += len(k) + keyOverheadBytes; size > maxRequestBytes && len(req.Keys) > 0 {
			break
		}
		req.Keys = append(req.Keys, []byte(k))
	}
	return req
}

// getSome reads as many of the keys as fit into one RPC, and returns how many it has read.
func (c *Client) getSome(ctx context.Context, keys []string, out map[string]kv.Item) (int, error) {
	req := getManyRequest(keys)
	res, err := invoke(ctx, c, "GetMany", effectRead, services.GetMany, req)
	if err != nil {
		return 0, err
	}
	n := len(res.GetResults())
	if n == 0 || n > len(req.Keys) {
		return 0, notDone("GetMany", fmt.Errorf("%w: the response has %d results for %d keys", kv.ErrCorrupt, n, len(req.Keys)))
	}
	for i, r := range res.GetResults() {
		switch {
		case len(r.GetError()) > 0:
			e := decodeError(r.GetError())
			e.Op = "GetMany"
			return 0, e
		case r.GetItem() != nil:
			out[keys[i]] = itemFromProto(r.GetItem(), false)
		}
	}
	return n, nil
}
