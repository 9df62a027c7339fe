package client

import (
	"context"
	"errors"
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

// withReadOptions calls send with the protocol's form of o. Members before v0.7.0 refuse AtLeast
// together with Local or MaxStaleness, so it leaves out the option that adds nothing. If both
// options matter and the member refuses them, it asks for a revision that is recent enough, and
// calls send again with only AtLeast.
func (c *Client) withReadOptions(ctx context.Context, o kv.ReadOptions, send func(*replkvv1.ReadOptions) error) error {
	if o.AtLeast <= 0 || (o.Local && o.MaxStaleness != 0) { // the member reports invalid options
		return send(readToProto(o))
	}
	o.Local = false
	if o.MaxStaleness > 0 && o.Revision > 0 && o.Revision <= o.AtLeast { // the answer has no age
		o.MaxStaleness = 0
	}
	if o.MaxStaleness <= 0 {
		return send(readToProto(o))
	}
	if o.MaxStaleness >= time.Millisecond { // the protocol has no smaller unit
		if err := send(readToProto(o)); !errors.Is(err, kv.ErrInvalidArgument) {
			return err
		}
	}
	recent, err := c.Revision(ctx, kv.MaxStaleness(o.MaxStaleness))
	if err != nil {
		return err
	}
	o.AtLeast = max(o.AtLeast, recent)
	o.MaxStaleness = 0
	return send(readToProto(o))
}

// readToProto does not check the options, because the server rejects invalid ones.
func readToProto(o kv.ReadOptions) *replkvv1.ReadOptions {
	if o == (kv.ReadOptions{}) {
		return nil
	}
	return &replkvv1.ReadOptions{
		Local:          o.Local,
		AtLeast:        int64(o.AtLeast),
		Revision:       int64(o.Revision),
		MaxStalenessMs: o.MaxStaleness.Milliseconds(), // rounded down, which is stricter; less than 1 ms means linearizable
	}
}
