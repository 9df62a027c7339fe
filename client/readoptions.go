package client

import (
	"context"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

func readOptions(opts []kv.ReadOption) kv.ReadOptions {
	var o kv.ReadOptions
	for _, opt := range opts {
		opt.ApplyGet(&o)
	}
	return o
}

// readToProto does not check the options, because the server rejects invalid ones.
//
// Beside AtLeast, the protocol cannot express a MaxStaleness below a millisecond. In that case,
// readToProto asks for the newest revision, and raises AtLeast to it.
func (c *Client) readToProto(ctx context.Context, o kv.ReadOptions) (*replkvv1.ReadOptions, error) {
	if o == (kv.ReadOptions{}) {
		return nil, nil
	}
	if o.AtLeast > 0 && !o.Local && 0 < o.MaxStaleness && o.MaxStaleness < time.Millisecond {
		newest, err := c.Revision(ctx)
		if err != nil {
			return nil, err
		}
		o.AtLeast = max(o.AtLeast, newest)
	}
	return &replkvv1.ReadOptions{
		Local:          o.Local,
		AtLeast:        int64(o.AtLeast),
		Revision:       int64(o.Revision),
		MaxStalenessMs: o.MaxStaleness.Milliseconds(), // rounded down, which is stricter; less than 1 ms means linearizable
	}, nil
}
